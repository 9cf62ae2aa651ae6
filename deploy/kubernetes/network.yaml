apiVersion: v1
kind: Service
metadata:
  name: failoverd
  namespace: failoverd
  labels: {app.kubernetes.io/name: failoverd}
spec:
  selector: {app.kubernetes.io/name: failoverd}
  ports: [{name: http, port: 9464}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: failoverd
  namespace: failoverd
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: failoverd}
  # Add the ports of the console and of health switches, if you use them.
  ingress: [{ports: [{port: 9464}]}]
