{{- /* The name of the members' Service, which gives each pod a name, and of their ConfigMap. */ -}}
{{- define "holdfast.members" }}{{ .Release.Name }}-members{{ end -}}

{{- define "holdfast.scheme" }}http{{ if .Values.tls.enabled }}s{{ end }}{{ end -}}

{{- define "holdfast.tlsSecret" }}{{ .Values.tls.secret | default (printf "%s-tls" .Release.Name) }}{{ end -}}

{{- define "holdfast.image" }}{{ .Values.image.repository | default "holdfast" }}:{{ .Values.image.tag | default "latest" }}{{ end -}}

{{- /* A member as name=URL. The argument is a list of the root and the member's number. */ -}}
{{- define "holdfast.peer" }}
{{- $root := first . }}
{{- $pod := printf "%s-%d" $root.Release.Name (last .) }}
{{- printf "%s=%s://%s.%s:2380" $pod (include "holdfast.scheme" $root) $pod (include "holdfast.members" $root) }}
{{- end -}}

{{- /* The labels of an object. Selectors use only "app", because a StatefulSet's cannot change. */ -}}
{{- define "holdfast.labels" }}
{{- $usual := dict "app.kubernetes.io/name" "holdfast" "app.kubernetes.io/instance" .Release.Name }}
{{- merge (dict "app" .Release.Name) .Values.labels $usual | toJson }}
{{- end -}}

{{- /* The metadata of an object. The argument is a list of the root, the name and its own annotations. */ -}}
{{- define "holdfast.metadata" -}}
{{- $root := first . -}}
metadata:
  name: {{ index . 1 | quote }}
  labels: {{ include "holdfast.labels" $root }}
  {{- with merge dict (last .) $root.Values.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end -}}

{{- /* The spec of a member's volume claim. */ -}}
{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources: {requests: {storage: {{ .Values.storage.size }}}}
{{- end -}}

{{- /* A quantity of Kubernetes, such as 1.5Gi, in bytes. */ -}}
{{- define "holdfast.bytes" }}
{{- $units := dict "" 1 "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 }}
{{- $unit := regexFind "[a-zA-Z]*$" (toString .) }}
{{- if not (hasKey $units $unit) }}{{ fail (printf "%v is not a size such as 512Mi or 8Gi." .) }}{{ end }}
{{- mulf (trimSuffix $unit (toString .)) (get $units $unit) | ceil | int64 }}
{{- end -}}
