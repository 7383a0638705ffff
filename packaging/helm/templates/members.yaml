{{- include "holdfast.load" . }}
{{- $replicas := int .Values.replicas }}
{{- $peers := list }}
{{- range until $replicas }}{{ $peers = append $peers (include "holdfast.peer" (list $ .)) }}{{ end }}

{{- /* What _installed.tpl reads at the next change. A restore and a survivor leave one member. */}}
{{- $record := dict "helm.sh/resource-policy" "keep" "holdfast/scheme" (include "holdfast.scheme" .) }}
{{- $_ := set $record "holdfast/defaults" (ternary "2" "1" .Installed.modern) }}
{{- if .Values.tls.enabled }}{{ $_ = set $record "holdfast/client-certificates" (toString .ClientCertificates) }}{{ end }}
{{- $_ = set $record "holdfast/replicas" (toString $replicas) }}
{{- if or .Values.restore.from .Values.survivor }}
{{- $_ = set $record "holdfast/replicas" "1" }}
{{- else if and .Listed (lt $replicas .Installed.voters) }}
{{- /* The leader removes a silent member after a delay, and may get the new list two minutes late. */}}
{{- $removed := now | mustDateModify (get .Values.settings "peers-remove-after" | default "5m") | dateModify "2m" | unixEpoch }}
{{- $until := ternary $removed .Installed.until (lt $replicas .Installed.replicas) }}
{{- $_ = set $record "holdfast/voters" (toString .Installed.voters) }}
{{- $_ = set $record "holdfast/voters-until" (toString $until) }}
{{- end -}}
# The members are not listed in the pods' template, so a change of their number restarts no pod.
apiVersion: v1
kind: ConfigMap
{{ include "holdfast.metadata" (list . (include "holdfast.members" .) $record) }}
data:
  {{- if .Listed }}
  peers: |
    {{- join "\n" $peers | nindent 4 }}
  {{- else }}
  initial-cluster: {{ join "," $peers }}
  {{- end }}
  initial-cluster-state: {{ .Values.clusterState }}
