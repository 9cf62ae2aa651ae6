apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "failoverd.labels" . }}
data:
  own.toml: {{ toJson .Values.config }}
  failoverd.toml: |
    [daemon]
    name = "{{ .Release.Name }}"
    mode = "alert-only"
    reload_on_change = true
    {{- with .Values.region }}
    failure_domain = {{ toJson . }}
    {{- end }}
    {{- with .Values.watch }}{{ if .primary }}
    [probes.primary]
    http.url = {{ toJson .primary }}
    [scenarios.service-outage]
    severity = "P1"
    when = "primary is down"
    confirm_for = "30s"
    rto = "15m"
    {{- if .backup }}
    requires = ["backup is up"]
    [probes.backup]
    http.url = {{ toJson .backup }}
    {{- end }}{{ end }}{{ end }}
    {{- if gt (int .Values.members) 1 }}
    [quorum]
    vantages = 2
    {{- range until (int .Values.members) }}
    [members."{{ $.Release.Name }}-{{ . }}"]
    domain = "{{ with $.Values.region }}{{ . }}.{{ end }}{{ $.Release.Name }}-{{ . }}"
    url = "https://{{ $.Release.Name }}-{{ . }}.{{ include "failoverd.pods" $ }}:7946"
    {{- end }}
    {{- range empty .Values.etcd.endpoints | ternary (list "vantage_tls" "etcd.tls") (list "vantage_tls") }}
    [{{ . }}]
    ca_file = "/run/failoverd/tls/ca.pem"
    certificate_file = "/run/failoverd/tls/own.pem"
    key_file = "/run/failoverd/tls/own.key"
    {{- end }}
    {{- end }}
