{{- include "holdfast.load" . }}
{{- $template := include "holdfast.member" . }}
{{- $digest := fromYaml $template | toJson | sha256sum | trunc 16 }}
{{- $rolls := ne (.Values.updateStrategy | default "RollingUpdate") "OnDelete" }}
{{- include "holdfast.checkValues" . }}
{{- include "holdfast.checkIdentity" . }}
{{- include "holdfast.checkCertificates" . }}
{{- if .Values.restore.from }}
{{- include "holdfast.checkRestore" . }}
{{- else if .Values.survivor }}
{{- include "holdfast.checkSurvivor" . }}
{{- else }}
{{- include "holdfast.checkRecovered" . }}
{{- include "holdfast.checkReplicas" . }}
{{- /* After OnDelete, pods may still have an earlier template. */}}
{{- $same := eq $digest (dig "metadata" "annotations" "holdfast/template" "" .Installed.set) }}
{{- $rolled := eq "RollingUpdate" (dig "spec" "updateStrategy" "type" "" .Installed.set) }}
{{- if and $rolls (not (and $same $rolled)) }}{{ include "holdfast.checkRestarts" . }}{{ end }}
{{- end }}
{{- $annotations := dict "holdfast/template" $digest }}
{{- if ne .Chart.Name "holdfast" }}{{ $_ := set $annotations "holdfast/chart" .Chart.Name }}{{ end }}
{{- if .Values.restore.from }}{{ $_ := set $annotations "holdfast/restore" "true" }}{{ end }}
{{- with .Values.survivor }}{{ $_ := set $annotations "holdfast/survivor" . }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
{{ include "holdfast.metadata" (list . .Name $annotations) }}
spec:
  serviceName: {{ include "holdfast.members" . }}
  {{- if .Values.restore.from }}
  replicas: 0
  {{- else if .Values.survivor }}
  replicas: 1
  ordinals: {start: {{ regexFind "[0-6]$" .Values.survivor }}}
  {{- else }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  # All members of a new cluster are needed for the first election, so none waits for the one
  # before.
  podManagementPolicy: Parallel
  {{- if $rolls }}
  # From the last pod to the first; each must vote and be up to date before the next one stops.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- else }}
  # A change restarts no member by itself. Delete the pods one after another, and wait until each
  # is ready.
  updateStrategy: {type: OnDelete}
  {{- end }}
  selector:
    matchLabels: {app: {{ quote .Name }}}
  template:
    {{- $template | nindent 4 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        {{- include "holdfast.claim" . | nindent 8 }}
