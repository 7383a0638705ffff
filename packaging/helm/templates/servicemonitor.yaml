{{- include "holdfast.load" . }}
{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote .Name }}
  labels: {{ merge (include "holdfast.labels" . | fromJson) .Values.serviceMonitor.labels | toJson }}
  annotations: {{ toJson .Values.annotations }}
spec:
  selector:
    matchLabels: {app: {{ quote .Name }}}
  endpoints:
    - {port: metrics, interval: {{ .Values.serviceMonitor.interval }}}
{{- end }}
