{{- $labels := include "failoverd.labels" . }}
{{- $ports := merge (dict) .Values.ports (empty .Values.witness | ternary (dict) (dict "votes" 7946)) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-pods
  labels: {{ $labels }}
spec:
  clusterIP: None
  # Members have to find each other before any is ready.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports:
    - {name: metrics, port: 9464, protocol: TCP}
    {{- range $name, $port := .Values.internalPorts }}
    - {name: {{ $name }}, port: {{ $port }}, protocol: TCP}
    {{- end }}
{{- if $ports }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{ $labels }}
  ports:
    {{- range $name, $port := $ports }}
    - {name: {{ $name }}, port: {{ $port }}, protocol: TCP}
    {{- end }}
{{- end }}
{{- if .Values.networkPolicy }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{ $labels }}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  ingress:
    - from: [{podSelector: {matchLabels: {{ $labels }}}}]
    - ports: [{port: 9464}{{ range merge (dict) $ports .Values.internalPorts }}, {port: {{ . }}}{{ end }}]
{{- end }}
{{- if and .Values.serviceMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (fromJson $labels) .Values.serviceMonitor.labels | toJson }}
spec:
  jobLabel: app.kubernetes.io/name
  selector: {matchLabels: {{ $labels }}}
  # Our metrics have a label `service` of their own.
  endpoints: [{port: metrics, honorLabels: true}]
{{- end }}
