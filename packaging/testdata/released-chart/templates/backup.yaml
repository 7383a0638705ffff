{{- if .Values.backup.enabled }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Release.Name }}-backup
  labels: {app: {{ .Release.Name }}}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ . }}
  {{- end }}
  resources: {requests: {storage: {{ .Values.backup.size }}}}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ .Release.Name }}-backup
  labels: {app: {{ .Release.Name }}}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          enableServiceLinks: false
          securityContext:
            {{- include "securityContext" . | nindent 12 }}
          containers:
            - name: backup
              image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
              imagePullPolicy: {{ .Values.image.pullPolicy }}
              args:
                - backup
                - /backup/{{ .Release.Name }}
                - --endpoints={{ include "scheme" . }}://{{ .Release.Name }}:2379
                - --full-every={{ .Values.backup.fullEvery }}
                - --keep={{ .Values.backup.keep }}
              {{- if or .Values.tls.enabled .Values.backup.userSecret }}
              env:
                {{- if .Values.tls.enabled }}
                {{- include "clientTLS" . | nindent 16 }}
                {{- end }}
                {{- with .Values.backup.userSecret }}
                - name: HOLDFASTCTL_USER
                  valueFrom: {secretKeyRef: {name: {{ . }}, key: user}}
                {{- end }}
              {{- end }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if .Values.tls.enabled }}
                - {name: tls, mountPath: /tls, readOnly: true}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ .Release.Name }}-backup}
            {{- if .Values.tls.enabled }}
            - name: tls
              secret: {secretName: {{ include "tlsSecret" . }}, defaultMode: 0440}
            {{- end }}
{{- end }}
