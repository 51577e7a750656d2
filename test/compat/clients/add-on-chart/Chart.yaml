apiVersion: v2
name: add-on
description: Objects with the names that the charts of csi-driver-nfs and metrics-server use
version: 1.0.0
