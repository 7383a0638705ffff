{{- /*
Every template begins with this one. It sets .Installed to what the namespace has of this release:

  set       the StatefulSet, or an empty map
  pod       the spec of its pods, or an empty map
  pods      the members' pods
  ready     the numbers of the pods that are ready
  claims    the numbers of the members that have a volume claim
  replicas  the number of members before this change; 0 without a cluster
  voters    the number of members that may still vote; more than replicas soon after shrinking
  until     the Unix time until which that holds
  scheme    the scheme of the members' peer URLs; empty without a cluster
  modern    false if the cluster was installed by a chart that neither compacted nor limited memory

Tools that only render the chart see no namespace, so for them every installation is new.

It also sets .Listed: whether the members follow a list of peers, which needs certificates. And it sets .Name,
with which the names of all objects begin. .ClientCertificates and .Clients are the values tls.clientCertificates and
tls.clients with their defaults.
*/ -}}
{{- define "holdfast.load" }}
{{- if not (hasKey . "Installed") }}

{{- /* With --reuse-values, Helm takes the defaults of the chart before, which lack newer values. */}}
{{- range list "settings" "labels" "annotations" "podLabels" "podAnnotations" "service" "archive" "restore" "encryption" }}
{{- if not (get $.Values .) }}{{ $_ := set $.Values . dict }}{{ end }}
{{- end }}
{{- $_ := set .Values.encryption "scratchSize" (.Values.encryption.scratchSize | default "512Mi") }}
{{- $_ = set . "Listed" (and .Values.tls.enabled (not (hasKey .Values.settings "initial-cluster"))) }}

{{- $name := include "holdfast.name" . }}
{{- $_ = set . "Name" $name }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $pod := dig "spec" "template" "spec" dict $set }}
{{- $pods := list }}
{{- $ready := list }}
{{- $claims := list }}
{{- range $i := until 7 }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $i) }}
{{- $claims = append $claims $i }}
{{- with $p := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $i) }}
{{- $pods = append $pods $p }}
{{- $pod = $pod | default $p.spec }}
{{- range dig "status" "conditions" list $p }}
{{- if and (eq .type "Ready") (eq .status "True") (not (hasKey $p.metadata "deletionTimestamp")) }}{{ $ready = append $ready $i }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The annotations of members.yaml count for as long as the cluster or its volumes exist, and for its restore. */}}
{{- $exists := or $set $claims }}
{{- $record := dict }}
{{- if or $exists .Release.IsUpgrade .Values.restore.from }}
{{- $record = lookup "v1" "ConfigMap" .Release.Namespace (include "holdfast.members" .) | dig "metadata" "annotations" dict }}
{{- end }}
{{- $replicas := 0 }}
{{- $scheme := "" }}
{{- if $exists }}
{{- $replicas = max (get $record "holdfast/replicas") (dig "spec" "replicas" 0 $set) | default (len $claims) }}
{{- $scheme = get $record "holdfast/scheme" }}
{{- with regexFind "--listen-peer-urls=https?" (toJson $pod) }}{{ $scheme = trimPrefix "--listen-peer-urls=" . }}{{ end }}
{{- end }}
{{- $voters := $replicas }}
{{- $until := get $record "holdfast/voters-until" | int64 }}
{{- if and $exists (lt (now | unixEpoch | int64) $until) }}{{ $voters = max $replicas (get $record "holdfast/voters") }}{{ end }}
{{- $modern := or (eq (get $record "holdfast/defaults") "2") (not (or $exists $record .Release.IsUpgrade)) }}

{{- $_ = set . "Installed" (dict "set" $set "pod" $pod "pods" $pods "ready" $ready "claims" $claims "replicas" (int $replicas)
  "voters" (int $voters) "until" $until "scheme" $scheme "modern" $modern) }}

{{- $_ = set . "ClientCertificates" (eq "true" (include "holdfast.clientCertificates" (list . $record))) }}
{{- $clients := .Values.tls.clients }}
{{- if and (not (kindIs "slice" $clients)) .ClientCertificates (not .Values.tls.secret) }}{{ $clients = list "app" }}{{ end }}
{{- $_ = set . "Clients" ($clients | default list) }}
{{- end }}
{{- end -}}

{{- /*
Whether clients need a certificate, as true or false. The argument is a list of the root and the annotations of
members.yaml. Without the value, a cluster keeps what it has: a change would lock its clients out, or let anybody in.
*/ -}}
{{- define "holdfast.clientCertificates" }}
{{- $recorded := get (last .) "holdfast/client-certificates" }}
{{- $ranBefore := or (last .) (first .).Installed.claims (first .).Release.IsUpgrade }}
{{- with first . }}
{{- if not .Values.tls.enabled }}false
{{- else if kindIs "bool" .Values.tls.clientCertificates }}{{ .Values.tls.clientCertificates }}
{{- else if .Installed.pod }}{{ contains (quote "--client-cert-auth") (toJson .Installed.pod) }}
{{- else if $recorded }}{{ $recorded }}
{{- else if or .Values.tls.secret (and $ranBefore (lookup "v1" "Secret" .Release.Namespace (printf "%s-clients-ca" .Name))) }}
{{- fail "Set tls.clientCertificates, because the chart cannot tell whether this cluster has clients without a certificate. Choose true for a new cluster. An existing cluster that has never had this value runs with false, which lets every pod in until authentication is enabled." }}
{{- /* Earlier charts left no record, but kept that Secret if clients needed a certificate. */}}
{{- else }}{{ not $ranBefore }}
{{- end }}
{{- end }}
{{- end -}}
