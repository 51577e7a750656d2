/**
 * Other ways for a ReplicaSet to create Pods. As released, it asks for all missing Pods at once, and after a refusal in batches of
 * 1, 2, 4 …
 */

/** Always in growing batches, as Kubernetes does. */
export const always = { ReplicaSet: { guards: { shouldStartSlowly: () => true } } };

/** All at once, even after a refusal. */
export const never = { ReplicaSet: { guards: { shouldStartSlowly: () => false } } };

/** One Pod after the other. */
export const oneByOne = {
  ReplicaSet: {
    guards: { shouldStartSlowly: () => true },
    actions: { createBatch: () => ({ kind: 'createPods', count: 1 }) },
  },
};
