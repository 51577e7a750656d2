# A controller-runtime Reconciler, correct and with one planted mistake for each kind of fault.
name: go
question: Does each kind of fault find the mistake that was planted for it?
controller:
  reconcile: [go, run, ./check]
  run: [go, run, .] # for --target local
setup: [../../operators/crd.yaml]
story:
  - apply: ../../operators/database.yaml
  - delete: Database/shop
  - { wait: Database/shop, until: deleted }
  - apply: ../../operators/database.yaml
invariants: ../../operators/invariants.ts
variants:
  correct: {}
  checks-only-secret: { env: { MISTAKE: checks-only-secret }, faults: [kill], expect: [kill] }
  gives-up: { env: { MISTAKE: gives-up }, faults: [lost-answer], expect: [lost-answer] }
  trusts-cache: { env: { MISTAKE: trusts-cache }, faults: [stale-state], expect: [stale-state] }
  no-finalizer: { env: { MISTAKE: no-finalizer }, faults: [missed-state], expect: [missed-state] }
  overwrites-secret: { env: { MISTAKE: overwrites-secret }, faults: [leader-change], expect: [leader-change] }
  generates-name: { env: { MISTAKE: generates-name }, faults: [second-instance], expect: [second-instance] }
