{{- /*
The name of the StatefulSet. As a dependency with the value enabled, the chart leaves the release's name to the application.
Earlier charts refused that value, so their releases keep their names. So does a release that gets the value later.
*/ -}}
{{- define "holdfast.name" }}
{{- $name := .Release.Name }}
{{- if .Values.fullnameOverride }}
{{- $name = .Values.fullnameOverride }}
{{- else if .Values.nameOverride }}
{{- $name = printf "%s-%s" $name .Values.nameOverride }}
{{- else if and (hasKey .Values "enabled") (contains "/charts/" .Template.BasePath) (not (lookup "v1" "Service" .Release.Namespace (printf "%s-members" $name))) }}
{{- $name = printf "%s-%s" $name (lower .Chart.Name | replace "_" "-") }}
{{- end }}
{{- $name }}
{{- end -}}

{{- /* The host name at which clients reach a member. A Secret of the user's own may lack the name that resolves in every namespace. */ -}}
{{- define "holdfast.clientHost" }}
{{- $members := include "holdfast.members" . }}
{{- $everywhere := not (and .Values.tls.enabled .Values.tls.secret) }}
{{- if not $everywhere }}
{{- $der := lookup "v1" "Secret" .Release.Namespace .Values.tls.secret | dig "data" "tls.crt" "" | include "holdfast.der" }}
{{- $wildcard := printf "*.%s.%s.svc" $members .Release.Namespace }}
{{- $everywhere = contains (printf "%c%s" (len $wildcard) $wildcard) $der }}
{{- end }}
{{- printf "$(POD).%s%s" $members (ternary ".$(MEMBER_NAMESPACE).svc" "" $everywhere) }}
{{- end -}}

{{- /* The bytes of the first certificate in a Secret's tls.crt. There, a name follows its length. */ -}}
{{- define "holdfast.der" }}{{ b64dec . | regexFind "CERTIFICATE-----[^-]+" | trimPrefix "CERTIFICATE-----" | nospace | b64dec }}{{ end -}}

{{- /* The name of the members' Service, which gives each pod a name, and of their ConfigMap. */ -}}
{{- define "holdfast.members" }}{{ .Name }}-members{{ end -}}

{{- define "holdfast.scheme" }}http{{ if .Values.tls.enabled }}s{{ end }}{{ end -}}

{{- define "holdfast.tlsSecret" }}{{ .Values.tls.secret | default (printf "%s-tls" .Name) }}{{ end -}}

{{- define "holdfast.image" }}{{ .Values.image.repository | default "holdfast" }}:{{ .Values.image.tag | default "latest" }}{{ end -}}

{{- /* A member as name=URL. The argument is a list of the root and the member's number. */ -}}
{{- define "holdfast.peer" }}
{{- $root := first . }}
{{- $pod := printf "%s-%d" $root.Name (last .) }}
{{- printf "%s=%s://%s.%s:2380" $pod (include "holdfast.scheme" $root) $pod (include "holdfast.members" $root) }}
{{- end -}}

{{- /* The labels of an object. Selectors use only "app", because a StatefulSet's cannot change. */ -}}
{{- define "holdfast.labels" }}
{{- $usual := dict "app.kubernetes.io/name" "holdfast" "app.kubernetes.io/instance" .Release.Name }}
{{- merge (dict "app" .Name) .Values.labels $usual | toJson }}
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

{{- /* Not empty if the values say which certificates are those of members. A member refuses a second rule for that. */ -}}
{{- define "holdfast.allowsPeerNames" }}
{{- range list "peer-cert-allowed-cn" "peer-cert-allowed-hostname" }}{{ if hasKey $.Values.settings . }}true{{ end }}{{ end }}
{{- range .Values.extraEnv }}{{ if regexMatch "^(HOLDFAST|ETCD)_PEER_CERT_ALLOWED_(CN|HOSTNAME)$" .name }}true{{ end }}{{ end }}
{{- end -}}
