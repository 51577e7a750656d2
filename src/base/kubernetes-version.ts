/** The version of Kubernetes whose API this release serves. docs/developers/following-kubernetes.md says how to raise it. */
export const KUBERNETES_MINOR_VERSION = 38;
/** The version without its patch number, such as `1.38`. */
export const KUBERNETES_VERSION = `1.${KUBERNETES_MINOR_VERSION}`;
