/** Checks that invalid objects are rejected with Kubernetes' own messages, and that nothing is left half created. */
import type { ExecutionContext } from 'ava';
import type { Lab } from '#test/support/lab.ts';

const NAMESPACE = 'wrong-objects';

const deployment = (spec: string): string =>
  `apiVersion: apps/v1\nkind: Deployment\nmetadata: {name: web, namespace: ${NAMESPACE}}\nspec: ${spec}`;
const GOOD =
  '{selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: i}]}}';

const CASES: [string, RegExp][] = [
  [deployment(`${GOOD}, replikas: 3}`), /strict decoding error: unknown field "spec\.replikas"/],
  [
    deployment(`${GOOD}, replicas: many}`),
    /cannot unmarshal string into Go struct field DeploymentSpec\.spec\.replicas of type int32/,
  ],
  [
    `apiVersion: v1\nkind: ConfigMap\nmetadata: {name: Not_A_Name, namespace: ${NAMESPACE}}`,
    /The ConfigMap "Not_A_Name" is invalid: metadata\.name: Invalid value: "Not_A_Name": a lowercase RFC 1123 subdomain must consist of/,
  ],
  [deployment(GOOD.replace('labels: {a: b}', 'labels: {a: c}') + '}'), /`selector` does not match template `labels`/],
  [
    deployment(`${GOOD.replace('image: i', 'image: i, resources: {limits: {memory: lots}}')}}`),
    /quantities must match the regular expression/,
  ],
];

export async function wrongObjects(t: ExecutionContext, lab: Lab): Promise<void> {
  t.is((await lab.kubectl('create', 'namespace', NAMESPACE)).code, 0);
  for (const [yaml, message] of CASES) {
    const output = await lab.apply(yaml);
    t.is(output.code, 1, output.stdout);
    t.regex(output.stderr, message);
  }
  const made = await lab.kubectl('get', 'deploy,cm', '-n', NAMESPACE, '-o', 'name');
  // Every namespace eventually gets this ConfigMap.
  t.is(made.stdout.replace('configmap/kube-root-ca.crt\n', ''), '', 'nothing half made');
}
