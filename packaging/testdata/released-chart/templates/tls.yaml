{{- if and .Values.tls.enabled (not .Values.tls.secret) }}
{{- $name := include "tlsSecret" . }}
{{- $files := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace $name }}
{{- $files = .data }}
{{- else }}
{{- $members := include "members" . }}
{{- $hosts := list "localhost" }}
{{- range $suffix := list "" (printf ".%s" .Release.Namespace) (printf ".%s.svc" .Release.Namespace) (printf ".%s.svc.cluster.local" .Release.Namespace) }}
{{- $hosts = append $hosts (printf "%s%s" $.Release.Name $suffix) }}
{{- range $i := until 7 }}
{{- $hosts = append $hosts (printf "%s-%d.%s%s" $.Release.Name $i $members $suffix) }}
{{- end }}
{{- end }}
{{- $authority := genCA (printf "%s authority" .Release.Name) 3650 }}
{{- $certificate := genSignedCert $members (list "127.0.0.1") $hosts 3650 $authority }}
{{- $files = dict "ca.crt" ($authority.Cert | b64enc) "tls.crt" ($certificate.Cert | b64enc) "tls.key" ($certificate.Key | b64enc) }}
{{- end }}
# Made at the first installation, for ten years. The key of the authority is kept nowhere.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {app: {{ .Release.Name }}}
  annotations: {helm.sh/resource-policy: keep}
type: kubernetes.io/tls
data:
  {{- toYaml $files | nindent 2 }}
---
# For clients: what they trust.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-ca
  labels: {app: {{ .Release.Name }}}
data:
  ca.crt: {{ index $files "ca.crt" | b64dec | quote }}
{{- end }}
