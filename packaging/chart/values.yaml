# kubelet's --root-dir.
kubeletDir: /var/lib/kubelet
# Selects the nodes that run vastsky-csi.
nodeSelector: {}
# Instances of the controller. One is active at a time.
replicas: 2
# Whether the scheduler checks a new claim against the free space.
storageCapacity: false

storageClass:
  # Empty for no StorageClass.
  name: vastsky
  default: false
  reclaimPolicy: Delete
  # See vastsky-csi(8).
  parameters: {}
  # Thin volumes need [discard] to return the space of deleted files.
  mountOptions: []

# A second StorageClass, whose claims are NFS shares. It is created if `addresses` is set.
shareClass:
  name: vastsky-shared
  # Unused addresses in the nodes' network, one for each claim: 192.0.2.100-192.0.2.150/24
  addresses: ""
  # The nodes' addresses in that network, or networks that contain them.
  clients: []
  default: false
  reclaimPolicy: Delete
  parameters: {}
  mountOptions: []

images:
  provisioner: registry.k8s.io/sig-storage/csi-provisioner:v6.3.0
  resizer: registry.k8s.io/sig-storage/csi-resizer:v2.2.1
  snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0
  registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.17.0
