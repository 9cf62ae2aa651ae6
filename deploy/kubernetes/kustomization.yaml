# One daemon. In your overlay, set the image, replace the ConfigMap, and add what `failoverd rbac` prints.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [sidecar.yaml, network.yaml]
