name: teams
question: Which faults expose which mistakes of a small controller?
controller: { module: teams.ts }
setup:
  - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: { name: teams.example.com }
    spec:
      group: example.com
      scope: Namespaced
      names: { kind: Team, plural: teams }
      versions:
        - name: v1
          served: true
          storage: true
          subresources: { status: {} }
          schema: { openAPIV3Schema: { type: object, x-kubernetes-preserve-unknown-fields: true } }
nodes: 0
story:
  - apply: { apiVersion: example.com/v1, kind: Team, metadata: { name: red }, spec: { size: 2 } }
  - { patch: Team/red, with: { spec: { size: 1 } } }
  - { patch: Team/red, with: { spec: { size: 2 } } }
  - { patch: Team/red, with: { spec: { size: 3 } } }
variants:
  correct: {}
  # It takes the first member as a sign that the token exists.
  token-with-first-member: { env: { MISTAKE: token-with-first-member }, expect: [kill, lost-answer] }
  # Two instances can both find no token, and both create one.
  generated-name: { env: { MISTAKE: generated-name }, expect: [leader-change, second-instance] }
  # It deletes members for a size that the Team had earlier.
  trusts-cache: { env: { MISTAKE: trusts-cache }, expect: [stale-state] }
  # It assumes that it sees every size.
  steps-of-one: { env: { MISTAKE: steps-of-one }, expect: [missed-state] }
