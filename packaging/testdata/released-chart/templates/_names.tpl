{{- /* The members' Service, which gives each pod a name. */ -}}
{{- define "members" }}{{ .Release.Name }}-members{{ end -}}

{{- define "scheme" }}http{{ if .Values.tls.enabled }}s{{ end }}{{ end -}}

{{- define "tlsSecret" }}{{ .Values.tls.secret | default (printf "%s-tls" .Release.Name) }}{{ end -}}

{{- /* What lets a client in the pods connect: see docs/operations/kubernetes.md. */ -}}
{{- define "clientTLS" -}}
- {name: HOLDFASTCTL_CACERT, value: /tls/ca.crt}
{{- if .Values.tls.clientCertificates }}
- {name: HOLDFASTCTL_CERT, value: /tls/tls.crt}
- {name: HOLDFASTCTL_KEY, value: /tls/tls.key}
{{- end }}
{{- end -}}

{{- /* Nobody in particular, who may write the volumes. */ -}}
{{- define "securityContext" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
{{- end -}}
