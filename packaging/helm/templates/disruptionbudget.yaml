{{- include "holdfast.load" . }}
{{- if .Values.disruptionBudget }}
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "holdfast.metadata" (list . .Name dict) }}
spec:
  {{- /* Two members lose their majority with either. */}}
  maxUnavailable: {{ ternary 0 1 (eq (int .Values.replicas) 2) }}
  selector:
    matchLabels: {app: {{ quote .Name }}}
{{- end }}
