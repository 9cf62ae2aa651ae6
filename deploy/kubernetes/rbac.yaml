---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: failoverd
  namespace: shop
rules:
  - apiGroups: [""]
    resources: [resourcequotas]
    verbs: [list]
  - apiGroups: [apps]
    resourceNames: [api]
    resources: [deployments]
    verbs: [get, patch]
  - apiGroups: [autoscaling]
    resources: [horizontalpodautoscalers]
    verbs: [list, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: failoverd
  namespace: shop
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: failoverd
subjects:
  - kind: ServiceAccount
    name: failoverd
    namespace: failoverd
