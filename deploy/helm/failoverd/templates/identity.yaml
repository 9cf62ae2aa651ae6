apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "failoverd.labels" . }}
  annotations: {{ toJson .Values.serviceAccount.annotations }}
{{- if and (gt (int .Values.members) 1) (not .Values.caSecret) }}
{{- /* With a cluster, even an empty list is an object. Without one, each rendering would make another authority. */}}
{{- if not (lookup "v1" "Secret" .Release.Namespace "") }}
{{- fail "set caSecret: without access to the cluster (Argo CD, helm template) the chart cannot keep its certificate authority. Run `failoverd certs init --folder .` and `kubectl create secret generic NAME --from-file=ca.pem,ca.key`" }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-ca
  labels: {{ include "failoverd.labels" . }}
{{- with lookup "v1" "Secret" .Release.Namespace (print .Release.Name "-ca") }}
data: {{ toJson .data }}
{{- else }}
{{- $ca := genCAWithKey "failoverd vantages" 3650 (genPrivateKey "ecdsa") }}
data: {ca.pem: {{ b64enc $ca.Cert }}, ca.key: {{ b64enc $ca.Key }}}
{{- end }}
{{- end }}
{{- /* Without --service-account, `failoverd rbac` uses the name failoverd everywhere. Each release gets its own. */}}
{{- $name := printf "failoverd:%s:%s" .Release.Namespace .Release.Name }}
{{- $account := dict "kind" "ServiceAccount" "namespace" .Release.Namespace "name" .Release.Name }}
{{- $unnamed := dict "kind" "ServiceAccount" "namespace" "failoverd" "name" "failoverd" }}
{{- range regexSplit "(?m)^---[ \t\r]*$" .Values.rbac -1 }}
{{- with fromYaml . }}
{{- if .Error }}{{ fail (print "rbac is not what `failoverd rbac --document` prints: " .Error) }}{{ end }}
{{- if and (contains "Role" .kind) (eq .metadata.name "failoverd") }}{{ $_ := set .metadata "name" $name }}{{ end }}
{{- if eq (dig "roleRef" "name" "" .) "failoverd" }}{{ $_ := set .roleRef "name" $name }}{{ end }}
{{- if deepEqual .subjects (list $unnamed) }}{{ $_ := set . "subjects" (list $account) }}{{ end }}
---
{{ toYaml . }}
{{- end }}
{{- end }}
