{{- define "failoverd.labels" -}}
{{ dict "app.kubernetes.io/name" "failoverd" "app.kubernetes.io/instance" .Release.Name | toJson }}
{{- end }}

{{/* The DNS name below which each pod has its own. */}}
{{- define "failoverd.pods" -}}
{{ .Release.Name }}-pods.{{ .Release.Namespace }}.svc
{{- end }}

{{/* What every container has. */}}
{{- define "failoverd.container" -}}
image: {{ printf "%s:%v" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
resources: {{ toJson .Values.resources }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- end }}
