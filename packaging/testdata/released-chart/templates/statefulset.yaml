{{- $members := include "members" . }}
{{- $scheme := include "scheme" . }}
{{- $initial := list }}
{{- range $i := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" $.Release.Name $i }}
{{- $initial = append $initial (printf "%s=%s://%s.%s:2380" $pod $scheme $pod $members) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {app: {{ .Release.Name }}}
spec:
  serviceName: {{ $members }}
  replicas: {{ .Values.replicas }}
  # All members of a new cluster are needed for the first election, so none waits for the one
  # before.
  podManagementPolicy: Parallel
  # A change restarts no member by itself, since it would also do so while another is down. Delete
  # the pods one after another, and wait until each is ready.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app: {{ .Release.Name }}}
  template:
    metadata:
      labels: {app: {{ .Release.Name }}}
    spec:
      terminationGracePeriodSeconds: 15
      # Without it Kubernetes puts HOLDFAST_PORT and the like into the environment, for the services
      # of this name.
      enableServiceLinks: false
      securityContext:
        {{- include "securityContext" . | nindent 8 }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app: {{ .Release.Name }}}
      containers:
        - name: holdfast
          image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if .Values.tls.enabled }}
            # For "kubectl exec POD -- holdfast ...".
            - {name: HOLDFASTCTL_ENDPOINTS, value: "https://127.0.0.1:2379"}
            {{- include "clientTLS" . | nindent 12 }}
            {{- end }}
          args:
            - serve
            - --name=$(POD)
            - --data-dir=/data/member
            - --log-format=json
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $scheme }}://$(POD).{{ $members }}:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $scheme }}://$(POD).{{ $members }}:2380
            - --initial-cluster={{ join "," $initial }}
            - --initial-cluster-state={{ .Values.clusterState }}
            - --initial-cluster-token={{ .Release.Name }}
            {{- if .Values.tls.enabled }}
            - --cert-file=/tls/tls.crt
            - --key-file=/tls/tls.key
            {{- if .Values.tls.clientCertificates }}
            - --client-cert-auth
            - --trusted-ca-file=/tls/ca.crt
            {{- end }}
            - --peer-cert-file=/tls/tls.crt
            - --peer-key-file=/tls/tls.key
            - --peer-client-cert-auth
            - --peer-trusted-ca-file=/tls/ca.crt
            # A pod's address has no name in the certificate, and not always one in the DNS.
            - --peer-skip-client-san-verification
            {{- end }}
            {{- range $name, $value := .Values.settings }}
            - {{ printf "--%s=%s" $name $value | quote }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # This port answers from the first moment. A member that takes over a large state, or
          # waits for the others, is alive and not ready, however long that takes; /readyz says what
          # it waits for.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            failureThreshold: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            failureThreshold: 6
          {{- with .Values.resources }}
          resources: {{ toJson . }}
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /data}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      {{- if .Values.tls.enabled }}
      volumes:
        - name: tls
          secret: {secretName: {{ include "tlsSecret" . }}, defaultMode: 0440}
      {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
