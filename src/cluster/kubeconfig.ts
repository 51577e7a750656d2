/** The text of a kubeconfig: the shared address as the default context, and one context per node. Pure. */

export interface KubeconfigInput {
  clusterName: string;
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
  /** The server URL of the default context, as https://host:port. */
  defaultServer: string;
  /** The namespace that kubectl uses when none is given. If absent, it is `default`. */
  namespace?: string;
  nodes: { name: string; server: string }[];
}

/** Encodes text as Base64. Kubeconfig data is PEM, so it is ASCII. */
function base64(text: string): string {
  return btoa(text);
}

export function formatKubeconfigText(input: KubeconfigInput): string {
  const clusters = [
    { name: 'kontiki', server: input.defaultServer },
    ...input.nodes.map(({ name, server }) => ({ name: `kontiki-${name}`, server })),
  ];
  const authority = base64(input.authorityPem);
  return [
    'apiVersion: v1',
    'kind: Config',
    'preferences: {}',
    'current-context: kontiki',
    'clusters:',
    ...clusters.flatMap(({ name, server }) => [
      `- name: ${name}`,
      '  cluster:',
      `    server: ${server}`,
      `    certificate-authority-data: ${authority}`,
    ]),
    'contexts:',
    ...clusters.flatMap(({ name }) => [
      `- name: ${name}`,
      '  context:',
      `    cluster: ${name}`,
      '    user: kontiki-admin',
      ...(input.namespace === undefined ? [] : [`    namespace: ${input.namespace}`]),
    ]),
    'users:',
    '- name: kontiki-admin',
    '  user:',
    `    client-certificate-data: ${base64(input.certificatePem)}`,
    `    client-key-data: ${base64(input.privateKeyPem)}`,
    '',
  ].join('\n');
}
