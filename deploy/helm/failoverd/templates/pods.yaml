{{- $labels := include "failoverd.labels" . }}
{{- $pods := include "failoverd.pods" . }}
{{- $count := int .Values.members }}
{{- $several := gt $count 1 }}
{{- if or (not (has $count (list 1 3))) (and $several .Values.witness) }}
{{- fail "members is 1 or 3, and 1 for a witness" }}
{{- end }}
{{- /* Helm goes on after a refused object, so it has to stop here. For Argo CD, see members.yaml. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
{{- if ne (dig "metadata" "annotations" "failoverd/members" "" .) (toString $count) }}
{{- fail "members cannot be changed: the journal would be left behind, and a plan could run twice" }}
{{- end }}
{{- end }}
{{- $clients := list }}{{ $peers := list }}
{{- range until $count }}
{{- $pod := printf "%s-%d" $.Release.Name . }}
{{- $clients = append $clients (printf "%s.%s:2379" $pod $pods) }}
{{- $peers = append $peers (printf "%s=https://%s.%s:2380" $pod $pod $pods) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
  annotations: {failoverd/members: "{{ $count }}"}
spec:
  replicas: {{ $count }}
  serviceName: {{ .Release.Name }}-pods
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations: {{ merge (dict) .Values.podAnnotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9464") | toJson }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      priorityClassName: {{ quote .Values.priorityClassName }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        {{- with int64 .Values.userId }}
        runAsUser: {{ . }}
        runAsGroup: {{ . }}
        fsGroup: {{ . }}
        {{- end }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if $several }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {{ $labels }}}}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {matchLabels: {{ $labels }}}}
      initContainers:
        # Only this container sees the authority's key.
        - name: certificate
          {{- include "failoverd.container" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              rm -rf /run/failoverd/tls; mkdir -m 700 /run/failoverd/tls; cd /run/failoverd/tls
              cp /ca/ca.pem .; ln -s /ca/ca.key .
              failoverd certs issue $POD --domain {{ with .Values.region }}{{ squote . }}.{{ end }}$POD --host $POD.{{ $pods }} --host 127.0.0.1 --days 3650 --folder .
              rm ca.key; mv $POD.pem own.pem; mv $POD.key own.key
          volumeMounts:
            - {name: ca, mountPath: /ca, readOnly: true}
            - {name: run, mountPath: /run/failoverd}
      {{- end }}
      containers:
        - name: failoverd
          {{- include "failoverd.container" . | nindent 10 }}
            - {name: FAILOVERD__METRICS__LISTEN, value: "0.0.0.0:9464"}
            - {name: FAILOVERD__DAEMON__SOCKET, value: /run/failoverd/failoverd.sock}
            {{- if $several }}
            - {name: FAILOVERD__DAEMON__NAME, value: $(POD)}
            - name: FAILOVERD__DAEMON__STATE
              value: etcd://{{ .Values.etcd.endpoints | default $clients | join "," }}/failoverd/{{ .Release.Namespace }}/{{ .Release.Name }}
            {{- else if not .Values.witness }}
            - {name: FAILOVERD__DAEMON__STATE, value: "sqlite:/var/lib/failoverd/state.db"}
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          envFrom: {{ toJson .Values.envFrom }}
          command: [failoverd, {{ with .Values.witness }}witness, {{ quote . }}{{ else }}run, --keep-config=/var/lib/failoverd/accepted.json{{ end }}]
          ports: [{name: metrics, containerPort: 9464, protocol: TCP}]
          startupProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 2, failureThreshold: 150}
          livenessProbe: {httpGet: {path: /healthz, port: metrics}, timeoutSeconds: 5}
          # Not /readyz: the console and the health switches have to stay in their Service while the state is in doubt.
          readinessProbe: {httpGet: {path: /healthz, port: metrics}, timeoutSeconds: 5}
          volumeMounts:
            - {name: config, mountPath: /etc/failoverd, readOnly: true}
            - {name: run, mountPath: /run/failoverd}
            {{- if not .Values.witness }}
            - {name: state, mountPath: /var/lib/failoverd}
            {{- end }}
            {{- range $place, $name := .Values.secrets }}
            - {name: secret-{{ $place }}, mountPath: /etc/failoverd-secrets/{{ $name }}, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- if and $several (not .Values.etcd.endpoints) }}
        - name: etcd
          {{- include "failoverd.container" . | nindent 10 }}
          command:
            - etcd
            - --name=$(POD)
            - --data-dir=/var/lib/failoverd/etcd
            - --auto-compaction-retention=1h
            - --snapshot-count=10000
            - --initial-cluster={{ join "," $peers }}
            - --initial-advertise-peer-urls=https://$(POD).{{ $pods }}:2380
            - --advertise-client-urls=https://$(POD).{{ $pods }}:2379
            - --listen-peer-urls=https://0.0.0.0:2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            {{- range list "" "peer-" }}
            - --{{ . }}client-cert-auth
            - --{{ . }}trusted-ca-file=/run/failoverd/tls/ca.pem
            - --{{ . }}cert-file=/run/failoverd/tls/own.pem
            - --{{ . }}key-file=/run/failoverd/tls/own.key
            {{- end }}
          # Not /health, which needs a quorum. The delay lets a member rejoin before a rollout or a drain stops the next.
          readinessProbe: {httpGet: {path: /metrics, port: 2381}, initialDelaySeconds: 30, timeoutSeconds: 5}
          volumeMounts:
            - {name: run, mountPath: /run/failoverd, readOnly: true}
            - {name: state, mountPath: /var/lib/failoverd}
        {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ .Release.Name }}
            items: [{key: failoverd.toml, path: failoverd.toml}, {key: own.toml, path: conf.d/own.toml}]
        - {name: run, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
        {{- if $several }}
        - {name: ca, secret: {secretName: {{ .Values.caSecret | default (print .Release.Name "-ca") }}, defaultMode: 0440}}
        {{- end }}
        {{- range $place, $name := .Values.secrets }}
        - {name: secret-{{ $place }}, secret: {secretName: {{ $name }}, defaultMode: 0440}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if not .Values.witness }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.storage.size }}}}
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
  {{- end }}
{{- if $several }}
---
apiVersion: policy/{{ .Capabilities.APIVersions.Has "policy/v1" | ternary "v1" "v1beta1" }}
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
{{- end }}
