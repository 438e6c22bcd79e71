apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: csi.vastsky.org}
spec:
  attachRequired: false  # staging attaches, and fences a dead node
  podInfoOnMount: true  # I/O limits need the pod's UID
  fsGroupPolicy: File
  storageCapacity: {{ .Values.storageCapacity }}
{{- $classes := list .Values.storageClass }}
{{- if (.Values.shareClass).addresses }}
{{- $classes = append $classes .Values.shareClass }}
{{- end }}
{{- range compact $classes }}
{{- if .name }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ quote .name }}
  annotations:
    storageclass.kubernetes.io/is-default-class: {{ quote .default }}
provisioner: csi.vastsky.org
reclaimPolicy: {{ .reclaimPolicy }}
allowVolumeExpansion: true
volumeBindingMode: WaitForFirstConsumer
mountOptions: {{ toJson .mountOptions }}
parameters:
  {{- if .addresses }}
  csi.storage.k8s.io/fstype: nfs
  share-addresses: {{ quote .addresses }}
  share-clients: {{ join "," .clients | required "shareClass.clients must list the nodes" | quote }}
  {{- end }}
  {{- range $name, $value := .parameters }}
  {{- /* toJson keeps large numbers out of exponent notation. */}}
  {{ $name }}: {{ toJson $value | trimAll "\"" | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- if .Capabilities.APIVersions.Has "snapshot.storage.k8s.io/v1" }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata: {name: vastsky}
driver: csi.vastsky.org
deletionPolicy: Delete
{{- end }}
