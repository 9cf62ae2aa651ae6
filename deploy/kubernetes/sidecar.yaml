# failoverd in Kubernetes: one pod, in the cluster that takes over, never in the one that it watches.
#
# To run it as a sidecar instead, copy the container, its volumes and the service account into a
# StatefulSet with one replica: the state belongs to one daemon. A pod is ready only while all of its
# containers are, so this one has no readiness or startup probe: it would take the application out of
# its Service. That still happens while the container restarts, so run `failoverd check` before you
# roll out a configuration.
#
#   kubectl apply -f deploy/kubernetes/sidecar.yaml
#   failoverd rbac CONFIG --document | kubectl apply -f -   (deploy/kubernetes/rbac.yaml is that of an example)
#   kubectl -n failoverd exec deploy/failoverd -- failoverd status
#
# Whoever may `exec` into the pod is the daemon's own user to the control socket and may approve
# and fail over: give `pods/exec` in this namespace to the people on call only.
apiVersion: v1
kind: Namespace
metadata:
  name: failoverd
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: failoverd
  namespace: failoverd
  # On EKS, the role that carries deploy/iam-policy.json:
  #annotations:
  #  eks.amazonaws.com/role-arn: arn:aws:iam::123456789012:role/failoverd
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: failoverd-state
  namespace: failoverd
spec:
  # A block volume for one pod (EBS). A network file system (EFS, NFS) is refused: it may lose locks
  # without saying so.
  accessModes: [ReadWriteOncePod]
  resources:
    requests:
      storage: 1Gi
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: failoverd
  namespace: failoverd
data:
  # The whole configuration; config/examples has complete ones.
  failoverd.toml: |
    [daemon]
    name = "shop-k8s"
    # The region of this cluster. A service that has moved here is unprotected, because the daemon would be lost with it.
    failure_domain = "us-west-2"
    mode = "approve"
    reload_on_change = true

    [metrics]
    # The kubelet's probes and Prometheus come from outside the pod. Read-only.
    listen = "0.0.0.0:9464"

    [log]
    format = "json"
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: failoverd
  namespace: failoverd
  labels:
    app.kubernetes.io/name: failoverd
spec:
  # One daemon owns one state. A second one would only be refused by its lock.
  replicas: 1
  strategy:
    # The old pod lets go of the volume and the lock before the new one takes them.
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: failoverd
  template:
    metadata:
      labels:
        app.kubernetes.io/name: failoverd
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      serviceAccountName: failoverd
      # Above daemon.shutdown_grace (10s): a running step may end in order.
      terminationGracePeriodSeconds: 60
      # Where the cluster has such a class, failoverd must not be evicted by what it scales up.
      #priorityClassName: disaster-recovery
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: failoverd
          image: registry.example/failoverd:0.5.0
          args: [run, --config, /etc/failoverd/failoverd.toml]
          env:
            - name: AWS_REGION
              value: us-west-2
            # Secrets are read by reference: url = { env = "STANDBY_DB_URL" }.
            - name: STANDBY_DB_URL
              valueFrom:
                secretKeyRef:
                  name: failoverd
                  key: standby-db-url
                  optional: true
          ports:
            - name: http
              containerPort: 9464
          # Only a stuck main loop fails it. A broken target, a paused daemon or storage in doubt
          # do not: a restart would mend none of them.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            # The state is read and verified at the start; a long journal takes its time.
            initialDelaySeconds: 120
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          resources:
            requests:
              cpu: 50m
              memory: 64Mi
            # No limit on the processor: being throttled during the disaster is a stall.
            limits:
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/failoverd
              readOnly: true
            - name: state
              mountPath: /var/lib/failoverd
            - name: run
              mountPath: /run/failoverd
      volumes:
        - name: config
          configMap:
            name: failoverd
        - name: state
          persistentVolumeClaim:
            claimName: failoverd-state
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 1Mi
