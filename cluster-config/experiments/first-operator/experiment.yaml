# An experiment on an operator. Run it with: kontiki lab run THIS-FILE
name: my-operator
question: Does each Database get its Secret and its ConfigMap, whatever happens to the operator?

# The operator's command. It starts in this folder, and finds the cluster in $KUBECONFIG.
controller: { run: [node, operator.mjs] }

# Files or folders that are applied before the operator starts.
setup: [crd.yaml]

# What a user does. After each step the objects are compared with those of runs without faults.
story:
  - apply: database.yaml
  - delete: Database/shop

# Without this line, stale-state, missed-state, leader-change and second-instance are played too.
faults: [kill, lost-answer]
