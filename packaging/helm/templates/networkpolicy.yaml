{{- include "holdfast.load" . }}
{{- if .Values.networkPolicy }}
# Kubernetes enforces this only if its network plugin supports policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "holdfast.metadata" (list . .Name dict) }}
spec:
  podSelector:
    matchLabels: {app: {{ quote .Name }}}
  policyTypes: [Ingress]
  ingress:
    # Clients: the pods of this namespace, and of each namespace with this label.
    - ports: [{port: 2379}]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels: { {{- .Name }}-client: "true"}
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app: {{ quote .Name }}}
    # Probes and metrics. This port serves no keys.
    - ports: [{port: 2381}]
{{- end }}
