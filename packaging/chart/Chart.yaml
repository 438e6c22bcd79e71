apiVersion: v2
name: vastsky
description: Connects Kubernetes to vastsky-csi, which runs on the nodes
version: 1.1.0
kubeVersion: ">=1.34.0-0"
