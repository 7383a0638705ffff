{{- /* The changes that the chart refuses. statefulset.yaml calls these templates; they print nothing. */ -}}

{{- /* Values that are wrong whatever is installed. */ -}}
{{- define "holdfast.checkValues" }}
{{- $v := .Values }}
{{- $known := regexSplit "\r?\n" (.Files.Get "settings.txt") -1 }}
{{- $running := toJson .Installed.pod }}
{{- $fixed := list "name" "data-dir" "config-file" "version" "listen-peer-urls" "initial-advertise-peer-urls" "initial-cluster"
  "initial-cluster-state" "peers" "peers-file" "secret-file" "discovery-srv" "discovery-endpoints" "discovery-token" }}
{{- $instead := dict "force-new-cluster" "survivor" "encryption-key" "encryption.secret or encryption.socket" "recovery-key" "encryption.recoveryConfigMap" }}
{{- range $name, $value := $v.settings }}
{{- if and (not $.Installed.modern) (contains (printf "--%s=%s" $name $value | toJson) $running) }}
{{- /* An earlier chart has accepted it, and the members run with it. */}}
{{- else if not (and $name (has $name $known)) }}
{{- fail (printf "settings.%s is not a setting of Holdfast. docs/configuration.md lists them, and the names here have no dashes in front." $name) }}
{{- else if has $name $fixed }}
{{- fail (printf "settings.%s cannot be set, because the chart decides where members keep their data and how they find each other." $name) }}
{{- else if hasKey $instead $name }}
{{- fail (printf "settings.%s cannot be set. Use the value %s." $name (get $instead $name)) }}
{{- end }}
{{- end }}
{{- if and (hasKey $v "enabled") (not $v.enabled) }}
{{- fail (printf "enabled=false only works in a dependency with \"condition: %s.enabled\" in the application's Chart.yaml." .Chart.Name) }}
{{- end }}
{{- if or (hasKey $v.labels "app") (hasKey $v.podLabels "app") }}
{{- fail "The label app cannot be set, because the Services and the StatefulSet find the members by it." }}
{{- end }}
{{- if gt (len (compact (list $v.archive.url $v.archive.claim (get $v.settings "archive")))) 1 }}
{{- fail "A cluster has one archive. Set only one of archive.url, archive.claim and settings.archive." }}
{{- end }}
{{- if and $v.tls.clients (or $v.tls.secret (not $v.tls.enabled)) }}
{{- fail "tls.clients needs the certificates that the chart makes. With tls.secret, your own authority issues the certificates of clients." }}
{{- end }}
{{- $unchecked := regexFind "^(?i:false|f|0)$" (get $v.settings "client-cert-auth" | toString) }}
{{- if and .ClientCertificates $unchecked (not (contains (printf "--client-cert-auth=%s" $unchecked | toJson) $running)) }}
{{- fail "settings.client-cert-auth does not admit clients without a certificate. Use the value tls.clientCertificates=false instead." }}
{{- end }}
{{- if and $v.encryption.plugin (not $v.encryption.socket) }}
{{- fail "encryption.plugin needs encryption.socket, the path at which the plugin listens." }}
{{- end }}
{{- if and $v.encryption.recoveryConfigMap (not (include "holdfast.keys" .)) }}
{{- fail "encryption.recoveryConfigMap needs a master key. Set encryption.secret or encryption.socket." }}
{{- end }}
{{- if and $v.restore.from $v.survivor }}
{{- fail "Set either restore.from or survivor: each makes a new cluster." }}
{{- end }}
{{- end -}}

{{- /* What an installed cluster cannot change, and values that were dropped by mistake. */ -}}
{{- define "holdfast.checkIdentity" }}
{{- if and .Release.IsUpgrade (not .Installed.set) }}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace "" | dig "items" list }}
{{- $annotations := dig "metadata" "annotations" dict . }}
{{- $ours := and (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) (eq (dig "spec" "serviceName" "" .) (printf "%s-members" .metadata.name)) }}
{{- if and $ours (eq (get $annotations "holdfast/chart" | default "holdfast") $.Chart.Name) }}
{{- fail (printf "The cluster is named %s, and under the name %s it would start again without its data. Set fullnameOverride=%s." .metadata.name $.Name .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
{{- range dig "containers" list .Installed.pod }}
{{- $repository := and (not $.Values.image.repository) (not (hasPrefix "holdfast:" .image)) }}
{{- $tag := and (not $.Values.image.tag) (not (hasSuffix ":latest" .image)) }}
{{- if and (eq .name "holdfast") (or $repository $tag) }}
{{- fail (printf "The members run the image %s, and this upgrade would reset it to %s, and other values to their defaults. Add --reuse-values, or give all your values again." .image (include "holdfast.image" $)) }}
{{- end }}
{{- end }}
{{- if and .Installed.scheme (ne .Installed.scheme (include "holdfast.scheme" .)) }}
{{- fail (printf "tls.enabled must stay %t, or the cluster would lose its majority: the members know each other by %s URLs. To change it, restore a backup in a new installation." (not .Values.tls.enabled) .Installed.scheme) }}
{{- end }}
{{- range dig "spec" "volumeClaimTemplates" list .Installed.set }}
{{- $size := .spec.resources.requests.storage }}
{{- $class := dig "storageClassName" "" .spec }}
{{- if or (ne (include "holdfast.bytes" $size) (include "holdfast.bytes" $.Values.storage.size)) (ne $class ($.Values.storage.className | default "")) }}
{{- fail (printf "The StatefulSet has storage.size=%s and storage.className=%q, and Kubernetes cannot change them. Run \"kubectl delete statefulset %s --cascade=orphan\", which leaves the members running, and upgrade again." $size $class $.Name) }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* The members' certificate must name every member, and the running members must trust it. */ -}}
{{- define "holdfast.checkCertificates" }}
{{- $name := include "holdfast.tlsSecret" . }}
{{- with and .Listed (lookup "v1" "Secret" .Release.Namespace $name | dig "data" dict) }}
{{- $der := get . "tls.crt" | include "holdfast.der" }}
{{- $wildcard := printf "*.%s" (include "holdfast.members" $) }}
{{- range $i := until (int $.Values.replicas) }}
{{- $host := printf "%s-%d.%s" $.Name $i (include "holdfast.members" $) }}
{{- if not (or (contains (printf "%c%s" (len $host) $host) $der) (contains (printf "%c%s" (len $wildcard) $wildcard) $der)) }}
{{- fail (printf "The certificate in the Secret %s is not valid for %s, so that member could not join. Add this name or %s to it." $name $host $wildcard) }}
{{- end }}
{{- end }}
{{- end }}
{{- range and .Values.tls.enabled .Installed.ready (dig "volumes" list .Installed.pod) | default list }}
{{- $before := dig "secret" "secretName" "" . }}
{{- if and (eq .name "tls") (ne $before $name) }}
{{- $authorities := list }}
{{- range list $before $name }}
{{- $text := lookup "v1" "Secret" $.Release.Namespace . | dig "data" "ca.crt" "" | b64dec | nospace }}
{{- $authorities = append $authorities (regexFindAll "[A-Za-z0-9+/=]{100,}" $text -1 | uniq | sortAlpha | join " ") }}
{{- end }}
{{- if and (first $authorities) (ne (first $authorities) (last $authorities)) }}
{{- fail (printf "The members use the Secret %s, and %s has other authorities, so restarted members might not reach the rest. First give both Secrets the same ca.crt, with all these authorities." $before $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* A change of the number of members. */ -}}
{{- define "holdfast.checkReplicas" }}
{{- $i := .Installed }}
{{- $replicas := int .Values.replicas }}
{{- if lt $replicas $i.replicas }}
{{- $majority := add1 (div $i.voters 2) }}
{{- $staying := 0 }}
{{- range $i.ready }}{{ if lt . $replicas }}{{ $staying = add1 $staying }}{{ end }}{{ end }}
{{- /* If the cluster works without the pods that go, it works afterwards too. */}}
{{- $needed := or (not $i.ready) (lt $staying (len $i.ready)) }}
{{- if and $needed (lt $replicas $majority) }}
{{- fail (printf "replicas=%d would lose the majority: the cluster has %d members, of which %d must run. Remove fewer than half of them at a time, and give the cluster seven minutes for each step." $replicas $i.voters $majority) }}
{{- else if and $needed $i.ready (lt $staying $majority) }}
{{- fail (printf "replicas=%d would lose the majority: %d of the %d members must run, and only %d of those that stay are ready. Repair the others first." $replicas $majority $i.voters $staying) }}
{{- else if and $needed $i.ready (not .Listed) }}
{{- fail (printf "Without TLS, the cluster does not remove members by itself. Run \"holdfast member remove\" for %s-%d first, and wait until its pod is no longer ready." .Name (last $i.ready)) }}
{{- end }}
{{- else if and $i.replicas (gt $replicas $i.replicas) }}
{{- if and (not .Listed) (or (ne .Values.clusterState "existing") (gt $replicas (add1 $i.replicas))) }}
{{- fail (printf "Without TLS, the cluster does not admit members by itself. Run \"holdfast member add --learner\" for %s-%d, and then upgrade with replicas=%d and clusterState=existing." .Name $i.replicas (add1 $i.replicas)) }}
{{- end }}
{{- end }}
{{- end -}}

{{- /*
A change that restarts the pods. Kubernetes goes from the last pod to the first, and waits for each
one that it has restarted. It does not look at the pods that are still to come. So the worst moment
is the restart of the last pod that is ready.
*/ -}}
{{- define "holdfast.checkRestarts" }}
{{- $i := .Installed }}
{{- $staying := min $i.replicas .Values.replicas }}
{{- $voters := ternary $i.voters $staying .Listed }}
{{- $down := list }}
{{- $waiting := list }}
{{- $restarts := false }}
{{- range $n := until (int $staying) }}
{{- if has $n $i.ready }}
{{- $down = $waiting }}
{{- $restarts = true }}
{{- else }}
{{- $waiting = append $waiting (printf "%s-%d" $.Name $n) }}
{{- end }}
{{- end }}
{{- $leaving := sub $voters $staying }}
{{- if and $restarts (le (sub $voters (add (len $down) $leaving 1)) (div $voters 2)) }}
{{- if $down }}
{{- fail (printf "This change restarts the members, which would lose the majority while these are not ready: %s. Repair them first. If they need this change, set updateStrategy=OnDelete and delete their pods." (join ", " $down)) }}
{{- else if $leaving }}
{{- fail (printf "This change restarts the members, which would lose the majority while the cluster still counts %d of them. Shrink by an upgrade of its own, and make other changes seven minutes after it." $voters) }}
{{- end }}
{{- end }}
{{- end -}}

{{- /* A restore begins without volumes. */ -}}
{{- define "holdfast.checkRestore" }}
{{- if and .Installed.claims (not (lookup "batch/v1" "Job" .Release.Namespace (printf "%s-restore" .Name))) }}
{{- fail (printf "A restore makes a new cluster, but the volume claim data-%s-%d exists. Install under another name, or uninstall and delete the members' claims first." .Name (first .Installed.claims)) }}
{{- end }}
{{- if and (not .Listed) (gt (int .Values.replicas) 1) }}
{{- fail "Without TLS, a restore needs replicas=1. Add the other members afterwards." }}
{{- end }}
{{- end -}}

{{- /* A survivor drops all other members, so they must be lost. */ -}}
{{- define "holdfast.checkSurvivor" }}
{{- $survivor := .Values.survivor }}
{{- $number := regexFind "[0-6]$" $survivor | atoi }}
{{- $before := dig "metadata" "annotations" "holdfast/survivor" "" .Installed.set }}
{{- if or (ne $survivor (printf "%s-%d" .Name $number)) (not (has $number .Installed.claims)) (ge $number (int .Values.replicas)) }}
{{- fail (printf "survivor=%s is not a member with a volume. It must be the name of a pod, such as %s-0." $survivor .Name) }}
{{- else if and .Installed.ready (ne $before $survivor) }}
{{- fail (printf "survivor is for a cluster that has lost its majority, but %s-%d is ready. Repair the other members by deleting their volumes and pods." .Name (first .Installed.ready)) }}
{{- else if not .Listed }}
{{- fail "survivor needs TLS, because the other members must join by themselves. Restore a backup or a snapshot of the survivor instead." }}
{{- end }}
{{- end -}}

{{- /* After a restore or a survivor, the other members start only when the first has the data. */ -}}
{{- define "holdfast.checkRecovered" }}
{{- with lookup "batch/v1" "Job" .Release.Namespace (printf "%s-restore" .Name) }}
{{- if and (not (dig "status" "succeeded" 0 .)) (not (dig "spec" "replicas" 0 $.Installed.set)) }}
{{- fail (printf "The restore has not succeeded, so the members would start without data. See \"kubectl logs job/%s\"." .metadata.name) }}
{{- end }}
{{- else }}
{{- if and (dig "metadata" "annotations" "holdfast/restore" "" .Installed.set) (ne .Values.clusterState "existing") }}
{{- fail (printf "The Job %s-restore is gone, so the members might start without data. If the restore has succeeded, add --set clusterState=existing. Otherwise uninstall, delete the claim data-%[1]s-0, and restore again." .Name) }}
{{- end }}
{{- end }}
{{- with $survivor := dig "metadata" "annotations" "holdfast/survivor" "" .Installed.set }}
{{- /* This comes first: a survivor that is not ready may have no data. */}}
{{- if not $.Installed.ready }}
{{- fail (printf "The survivor %s is not ready. Keep all volumes until it is. See its log, and name another survivor if it has no data." $survivor) }}
{{- end }}
{{- range $.Installed.claims }}
{{- if ne $survivor (printf "%s-%d" $.Name .) }}
{{- fail (printf "The volume claim data-%s-%d belongs to the cluster before %s became its survivor. Delete it, so that its member starts empty." $.Name . $survivor) }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
