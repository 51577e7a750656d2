controller: { builtIn: all }
setup:
  - { apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: { name: gpu }, spec: {} }
  - apiVersion: resource.k8s.io/v1
    kind: ResourceSlice
    metadata: { name: gpus }
    spec:
      driver: gpu.example.com
      nodeName: pretended-1
      pool: { name: gpus, generation: 1, resourceSliceCount: 1 }
      devices: [{ name: first }]
  - apiVersion: resource.k8s.io/v1
    kind: ResourceClaimTemplate
    metadata: { name: gpu }
    spec: { spec: { devices: { requests: [{ name: gpu, exactly: { deviceClassName: gpu } }] } } }
story:
  - apply:
      apiVersion: v1
      kind: Pod
      metadata: { name: training }
      spec:
        restartPolicy: Never
        containers: [{ name: main, image: app }]
        resourceClaims: [{ name: gpu, resourceClaimTemplateName: gpu }]
  - apply:
      apiVersion: resource.k8s.io/v1
      kind: DeviceTaintRule
      metadata: { name: broken }
      spec: { deviceSelector: { device: first }, taint: { key: broken, effect: NoExecute } }
