{{- include "holdfast.load" . -}}
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (list . .Name (.Values.service.annotations | default dict)) }}
spec:
  {{- with .Values.service.type }}
  type: {{ . }}
  {{- end }}
  selector: {app: {{ quote .Name }}}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
{{ include "holdfast.metadata" (list . (include "holdfast.members" .) dict) }}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ quote .Name }}}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
