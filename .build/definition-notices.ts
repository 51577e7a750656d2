/**
 * Credits the projects whose API definitions a release contains, and those whose source its behaviour and messages follow.
 * A definition of a group that is not listed here stops the build.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ofKubernetes = (project: string) => ({ project, authors: 'The Kubernetes Authors' });

/** All are licensed under Apache-2.0. */
const ORIGINS: readonly (readonly [group: RegExp, origin: { project: string; authors: string }])[] = [
  [/^gateway\.networking\.k8s\.io$/, ofKubernetes('kubernetes-sigs/gateway-api')],
  [/^snapshot\.storage\.k8s\.io$/, ofKubernetes('kubernetes-csi/external-snapshotter')],
  [/^multicluster\.x-k8s\.io$/, ofKubernetes('kubernetes-sigs/mcs-api')],
  [/^about\.k8s\.io$/, ofKubernetes('kubernetes-sigs/about-api')],
  [/\.karmada\.io$/, { project: 'karmada-io/karmada', authors: 'The Karmada Authors' }],
];
const OWN_GROUP = /(?:^|\.)kontiki\.io$/;

/** What follows the source of other projects than Kubernetes. The files cite it after `Source:`. */
const FOLLOWED = [
  ['Metrics, PromQL and alerting rules', 'prometheus/prometheus', 'The Prometheus Authors', 'Apache-2.0'],
  ['The routing of alerts', 'prometheus/alertmanager', 'The Prometheus Authors', 'Apache-2.0'],
  ['Charts in the dashboard', 'helm/helm', 'The Helm Authors', 'Apache-2.0'],
  ['The functions of charts', 'Masterminds/sprig', 'Masterminds', 'MIT'],
  ['Go templates', 'golang/go', 'The Go Authors', 'BSD-3-Clause'],
].map(
  ([what, project, authors, licence]) =>
    `${what}\n\nThe behaviour and messages follow https://github.com/${project} (${licence}). Copyright ${authors}.`,
);

const noticeOf = (what: string, { project, authors }: (typeof ORIGINS)[number][1]): string =>
  `${what} (Apache-2.0)\n\nAdapted from https://github.com/${project}. Copyright ${authors}.\n` +
  'Licensed under the Apache License, Version 2.0, whose text is in the file LICENSE.';

/** `root` has the folder cluster-config, with its manifests as JSON lines. */
export function noticesOfDefinitions(root: string): string[] {
  const ofGroups = globSync('cluster-config/{,manifests/}*.jsonl', { cwd: root }).flatMap((file) =>
    readFileSync(join(root, file), 'utf8')
      .split('\n')
      .filter((line) => line !== '')
      .flatMap((line) => {
        const { kind, spec } = JSON.parse(line) as { kind: string; spec: { group: string } };
        if (kind !== 'CustomResourceDefinition' || OWN_GROUP.test(spec.group)) return [];
        const [, origin] = ORIGINS.find(([group]) => group.test(spec.group)) ?? [];
        if (origin === undefined)
          throw new Error(`${file} defines ${spec.group}; add its origin to .build/definition-notices.ts`);
        return noticeOf(`The definitions of ${spec.group} in ${file}`, origin);
      }),
  );
  const builtIn = "Kubernetes' API types, their descriptions, and the default roles, priority classes and flow schemas";
  const followed =
    "The behaviour and messages of the API server, controllers, scheduler and kubelet, which follow Kubernetes' source";
  const ofBuiltIn = [builtIn, followed].map((what) => noticeOf(what, ofKubernetes('kubernetes/kubernetes')));
  return [...ofBuiltIn, ...FOLLOWED, ...ofGroups];
}
