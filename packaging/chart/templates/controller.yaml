{{- $sidecars := dict
  "provisioner" (list "--extra-create-metadata" "--default-fstype=ext4" "--worker-threads=16")
  "resizer" (list "--handle-volume-inuse-error=false") }}
{{- if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}
{{- $_ := set $sidecars "snapshotter" (list "--feature-gates=CSIVolumeGroupSnapshot=false") }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata: {name: vastsky-controller, namespace: {{ quote .Release.Namespace }}}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app.kubernetes.io/name: vastsky-controller}
  template:
    metadata:
      labels: {app.kubernetes.io/name: vastsky-controller}
    spec:
      serviceAccountName: vastsky-controller
      priorityClassName: system-cluster-critical
      nodeSelector: {{ toJson .Values.nodeSelector }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: vastsky-controller}
      containers:
        {{- range $name, $options := $sidecars }}
        - name: {{ $name }}
          image: {{ get $.Values.images $name }}
          args:
            - --csi-address=/run/vastsky-csi/csi.sock
            - --timeout=120s
            - --leader-election
            - --leader-election-namespace={{ $.Release.Namespace }}
            {{- range $options }}
            - {{ . }}
            {{- end }}
          {{- if and $.Values.storageCapacity (eq $name "provisioner") }}
            - --enable-capacity
            - --capacity-ownerref-level=2  # the Deployment
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          {{- end }}
          volumeMounts:
            - {name: driver, mountPath: /run/vastsky-csi}
          {{- include "vastsky.sidecar" $ | nindent 10 }}
        {{- end }}
      volumes:
        - name: driver
          hostPath: {path: /run/vastsky-csi, type: Directory}
