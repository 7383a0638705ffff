{{- include "holdfast.load" . }}
{{- if and .Values.tls.enabled (not .Values.tls.secret) }}
{{- $name := include "holdfast.tlsSecret" . }}
{{- $keep := dict "helm.sh/resource-policy" "keep" }}
{{- $files := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace $name }}
{{- $files = .data }}
{{- else }}
{{- $members := include "holdfast.members" . }}
{{- $hosts := list "localhost" }}
{{- range $suffix := list "" (printf ".%s" .Release.Namespace) (printf ".%s.svc" .Release.Namespace) (printf ".%s.svc.cluster.local" .Release.Namespace) }}
{{- $hosts = append $hosts (printf "%s%s" $.Name $suffix) }}
{{- range $i := until 7 }}
{{- $hosts = append $hosts (printf "%s-%d.%s%s" $.Name $i $members $suffix) }}
{{- end }}
{{- end }}
{{- $authority := genCA (printf "%s authority" .Name) 3650 }}
{{- $certificate := genSignedCert $members (list "127.0.0.1") $hosts 3650 $authority }}
{{- $files = dict "ca.crt" ($authority.Cert | b64enc) "tls.crt" ($certificate.Cert | b64enc) "tls.key" ($certificate.Key | b64enc) }}
{{- end }}
{{- $trust := index $files "ca.crt" }}
# Made at the first installation, for ten years. The key of the authority is kept nowhere.
apiVersion: v1
kind: Secret
{{ include "holdfast.metadata" (list . $name $keep) }}
type: kubernetes.io/tls
data:
  {{- toYaml $files | nindent 2 }}
---
# For clients: what they trust.
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (list . (printf "%s-ca" .Name) dict) }}
data:
  ca.crt: {{ b64dec $trust | quote }}

{{- if or .ClientCertificates .Clients }}
{{- $name = printf "%s-clients-ca" .Name }}
{{- $issuer := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace $name }}
{{- $issuer = buildCustomCert (index .data "tls.crt") (index .data "tls.key") }}
{{- else }}
{{- $issuer = genCA (printf "%s authority for clients" .Name) 3650 }}
{{- end }}
---
# Clients have an authority of their own, so that no client can pass for a member. The client port
# also accepts the members' certificate, which backups and commands in the pods show.
apiVersion: v1
kind: Secret
{{ include "holdfast.metadata" (list . $name $keep) }}
type: kubernetes.io/tls
data:
  tls.crt: {{ b64enc $issuer.Cert }}
  tls.key: {{ b64enc $issuer.Key }}
  trusted.crt: {{ printf "%s\n%s" (b64dec $trust | trim) $issuer.Cert | b64enc }}
{{- range $client := .Clients }}
{{- $name = printf "%s-client-%s" $.Name $client }}
{{- $digest := sha256sum $issuer.Cert | trunc 16 }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace $name }}
{{- if eq $digest (dig "metadata" "annotations" "holdfast/issuer" "" $secret) }}
{{- $files = $secret.data }}
{{- else }}
{{- $certificate := genSignedCert $client nil nil 3650 $issuer }}
{{- $files = dict "tls.crt" (b64enc $certificate.Cert) "tls.key" (b64enc $certificate.Key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
{{ include "holdfast.metadata" (list $ $name (dict "holdfast/issuer" $digest)) }}
type: kubernetes.io/tls
data:
  {{- merge (dict "ca.crt" $trust) $files | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}
