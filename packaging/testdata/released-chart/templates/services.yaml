apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: client, port: 2379}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "members" . }}
  labels: {app: {{ .Release.Name }}}
spec:
  clusterIP: None
  # Members have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {app: {{ .Release.Name }}}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
