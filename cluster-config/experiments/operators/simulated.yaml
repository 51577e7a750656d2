# The experiment of typescript.yaml in the simulator, where it takes seconds. Try it with --seeds 20.
name: simulated
question: Does each kind of fault find the mistake that was planted for it?
controller: { module: simulated.ts }
setup: [crd.yaml]
story:
  - apply: database.yaml
  - delete: Database/shop
  - { wait: Database/shop, until: deleted }
  - apply: database.yaml
invariants: invariants.ts
nodes: 0
patience: 10s
variants:
  correct: {}
  checks-only-secret: { env: { MISTAKE: checks-only-secret }, faults: [kill], expect: [kill] }
  gives-up: { env: { MISTAKE: gives-up }, faults: [lost-answer], expect: [lost-answer] }
  trusts-cache: { env: { MISTAKE: trusts-cache }, faults: [stale-state], expect: [stale-state] }
  no-finalizer: { env: { MISTAKE: no-finalizer }, faults: [missed-state], expect: [missed-state] }
  overwrites-secret: { env: { MISTAKE: overwrites-secret }, faults: [leader-change], expect: [leader-change] }
  generates-name: { env: { MISTAKE: generates-name }, faults: [second-instance], expect: [second-instance] }
