apiVersion: apps/v1
kind: DaemonSet
metadata: {name: vastsky-node, namespace: {{ quote .Release.Namespace }}}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: vastsky-node}
  template:
    metadata:
      labels: {app.kubernetes.io/name: vastsky-node}
    spec:
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations:
        - operator: Exists
      containers:
        - name: registrar
          image: {{ .Values.images.registrar }}
          args:
            - --csi-address=/run/vastsky-csi/csi.sock
            - --kubelet-registration-path=/run/vastsky-csi/csi.sock
            - --timeout=120s
          volumeMounts:
            - {name: driver, mountPath: /run/vastsky-csi}
            - {name: registration, mountPath: /registration}
          {{- include "vastsky.sidecar" . | nindent 10 }}
      volumes:
        - name: driver
          hostPath: {path: /run/vastsky-csi, type: Directory}
        - name: registration
          hostPath: {path: "{{ .Values.kubeletDir }}/plugins_registry", type: Directory}
