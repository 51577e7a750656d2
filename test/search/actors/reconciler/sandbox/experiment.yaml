controller: { reconcile: [go, run, .] }
setup: [crd.yaml]
story:
  - apply:
      apiVersion: agents.x-k8s.io/v1alpha1
      kind: Sandbox
      metadata: { name: box }
      spec: { podTemplate: { spec: { containers: [{ name: main, image: 'box:1' }] } } }
  - delete: Sandbox/box
faults: [kill, lost-answer]
exhaustive: { lag: 1 }
