{{- $name := include "petrel.name" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{- include "petrel.labels" . | nindent 4 }}
  annotations:
    # If this number grows, stop.yaml stops the old pods before the new ones start.
    petrel.dev/stored-format: "4"
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {{- include "petrel.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "petrel.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: petrel
        # Each pod has its own petrel.toml. So a change replaces the pods, and a mistake in it does
        # not harm the old ones. Petrel reloads policy and rules itself.
        petrel.dev/config: |
          {{- include "petrel.config" . | nindent 10 }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
      # Allow 15 s for `preStop` below, and then up to 25 s in which Petrel finishes its work.
      terminationGracePeriodSeconds: 50
      initContainers:
        {{- with .Values.initContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .Values.amazonPrometheus.region }}
        - name: sigv4-proxy
          image: {{ $.Values.amazonPrometheus.image }}
          # A sidecar, so that the proxy stops only after Petrel.
          restartPolicy: Always
          args:
            - --name=aps
            - --region={{ . }}
            - --host=aps-workspaces.{{ . }}.amazonaws.com
            # Listen only on loopback, because the proxy signs every request that it gets.
            - --port=127.0.0.1:8005
          {{- with $.Values.env }}
          env: {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext: {{- include "petrel.restricted" $ | nindent 12 }}
          resources: {{- toYaml $.Values.amazonPrometheus.resources | nindent 12 }}
        {{- end }}
        - name: migrate
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [migrate]
          env:
            {{- include "petrel.database-url" . | nindent 12 }}
            # Only this container gets the owner's password. The server uses a role that cannot
            # change the audit log.
            {{- if .Values.database.existingSecret }}
            - name: PETREL_DATABASE__OWNER_URL
              valueFrom:
                secretKeyRef:
                  name: {{ .Values.database.ownerSecret | default (include "petrel.database" .) }}
                  key: {{ .Values.database.ownerUrlKey }}
            {{- else }}
            - name: OWNER_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ include "petrel.database" . }}, key: owner-password}}
            - name: PETREL_DATABASE__OWNER_URL
              value: postgres://petrel_owner:$(OWNER_PASSWORD)@{{ include "petrel.database" . }}/petrel
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          securityContext: {{- include "petrel.restricted" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/petrel, readOnly: true}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      containers:
        - name: petrel
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            {{- include "petrel.database-url" . | nindent 12 }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8420}
            - {name: metrics, containerPort: 9464}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
            failureThreshold: 120
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Continue to serve until all nodes and load balancers know that this pod stops.
          lifecycle:
            {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
            preStop: {sleep: {seconds: 15}}
            {{- else }}
            preStop: {exec: {command: [sleep, "15"]}}
            {{- end }}
          securityContext: {{- toYaml .Values.containerSecurityContext | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/petrel, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.checkpoints.existingClaim }}
            - {name: checkpoints, mountPath: /checkpoints}
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          projected:
            defaultMode: 288 # 0440
            sources:
              - downwardAPI:
                  items:
                    - {path: petrel.toml, fieldRef: {fieldPath: "metadata.annotations['petrel.dev/config']"}}
              - configMap:
                  name: {{ $name }}
                  # Otherwise the files of old pods would stop changing when a rule file is removed.
                  optional: true
                  items:
                    - {key: policy.toml, path: policy.toml}
                    {{- range $file, $_ := .Values.rules }}
                    - {key: {{ $file }}, path: rules/{{ $file }}}
                    {{- end }}
              - secret: {name: {{ include "petrel.keys" . }}}
              # `petrel cluster add` writes this Secret.
              - secret: {name: {{ $name }}-clusters, optional: true}
              {{- if and .Values.patrol.enabled (not .Values.patrol.existingSecret) }}
              - secret: {name: {{ $name }}-patrol}
              {{- end }}
              {{- if .Values.operations.enabled }}
              - secret: {name: {{ $name }}-operations}
              {{- end }}
              {{- range .Values.secrets }}
              - secret: {name: {{ . }}}
              {{- end }}
        - name: tmp
          emptyDir: {}
        {{- with .Values.checkpoints.existingClaim }}
        - name: checkpoints
          persistentVolumeClaim: {claimName: {{ . }}}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - maxSkew: 1
          topologyKey: {{ . }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "petrel.selector" $ | nindent 14 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
