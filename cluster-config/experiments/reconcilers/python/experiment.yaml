# A reconcile function in Python, above the real controllers of Deployments and ReplicaSets.
name: python
controller: { reconcile: [python3, -B, sites.py] }
setup:
  - crd.yaml
  - { apiVersion: example.com/v1, kind: Site, metadata: { name: shop }, spec: { image: 'shop:1' } }
story:
  - { patch: Site/shop, with: { spec: { image: 'shop:2' } } }
faults: [kill, lost-answer]
variants:
  correct: {}
  status-first: { env: { MISTAKE: status-first }, expect: [kill] }
