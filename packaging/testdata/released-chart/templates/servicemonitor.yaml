{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ merge (dict "app" .Release.Name) .Values.serviceMonitor.labels | toJson }}
spec:
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  endpoints:
    - {port: metrics, interval: {{ .Values.serviceMonitor.interval }}}
{{- end }}
