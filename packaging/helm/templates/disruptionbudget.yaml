{{- include "holdfast.load" . }}
{{- if .Values.disruptionBudget }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "holdfast.metadata" (list . .Release.Name dict) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: {{ quote .Release.Name }}}
{{- end }}
