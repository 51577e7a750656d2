/** An invariant that a Deployment of two Pods keeps through one crash, and not through two. */
const isReady = ({ status }) => status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True');

export default {
  webStaysReady: ({ pods }) => pods.some((pod) => pod.metadata.labels.app === 'web' && isReady(pod)),
};
