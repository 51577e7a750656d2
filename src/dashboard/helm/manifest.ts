/** The manifest of a release: the documents of all templates, in the order in which Helm creates objects, without the hooks. */
import { isRecord } from '#src/base/is-record.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { compareGoStrings } from './arguments.ts';
import { HelmChartError } from './chart.ts';
import { trimSpace } from './texts.ts';

export interface HelmHook {
  name: string;
  kind: string;
  path: string;
  manifest: string;
  events: string[];
  weight?: number;
  delete_policies?: string[];
}

export interface RenderedHelmRelease {
  manifest: string;
  hooks: HelmHook[];
  notes: string;
}

const ORDER = [
  ...['PriorityClass', 'Namespace', 'NetworkPolicy', 'ResourceQuota', 'LimitRange', 'PodSecurityPolicy'],
  ...['PodDisruptionBudget', 'ServiceAccount', 'Secret', 'SecretList', 'ConfigMap', 'StorageClass', 'PersistentVolume'],
  ...['PersistentVolumeClaim', 'CustomResourceDefinition', 'ClusterRole', 'ClusterRoleList', 'ClusterRoleBinding'],
  ...['ClusterRoleBindingList', 'Role', 'RoleList', 'RoleBinding', 'RoleBindingList', 'Service', 'DaemonSet', 'Pod'],
  ...['ReplicationController', 'ReplicaSet', 'Deployment', 'HorizontalPodAutoscaler', 'StatefulSet', 'Job', 'CronJob'],
  ...['IngressClass', 'Ingress', 'APIService', 'MutatingWebhookConfiguration', 'ValidatingWebhookConfiguration'],
];
const HOOK = 'helm.sh/hook';

interface Document {
  kind?: string;
  metadata?: { name?: string; annotations?: Record<string, string> | null };
}

export function buildReleaseManifest(
  pages: ReadonlyMap<string, string>,
): Pick<RenderedHelmRelease, 'manifest' | 'hooks'> {
  const objects: { kind: string; text: string }[] = [];
  const hooks: HelmHook[] = [];
  for (const path of [...pages.keys()].toSorted()) {
    if (path.endsWith('NOTES.txt')) continue;
    for (const text of trimSpace(pages.get(path) ?? '').split(/(?:^|\n)---\s*/)) {
      if (text.trim() === '') continue;
      const { kind = '', metadata } = documentIn(text, path);
      const notes = metadata?.annotations ?? {};
      const events = notes[HOOK]?.split(',').map((one) => one.trim().toLowerCase());
      const manifest = trimSpace(text);
      if (events === undefined) objects.push({ kind, text: `# Source: ${path}\n${manifest}` });
      else {
        const policies = notes[`${HOOK}-delete-policy`]?.split(',').map((one) => one.trim());
        hooks.push({
          name: metadata?.name ?? '',
          kind,
          path,
          manifest,
          events,
          weight: Number(notes[`${HOOK}-weight`] ?? 0),
          ...(policies && { delete_policies: policies }),
        });
      }
    }
  }
  const rank = ({ kind }: { kind: string }): number => (ORDER.includes(kind) ? ORDER.indexOf(kind) : ORDER.length);
  const inOrder = objects.toSorted((a, b) => rank(a) - rank(b) || compareGoStrings(a.kind, b.kind));
  return { manifest: inOrder.map(({ text }) => `---\n${text}\n`).join(''), hooks };
}

/** Parses one YAML document of a rendered template. A document may contain only a comment. */
function documentIn(text: string, path: string): Document {
  try {
    const [value] = readYamlDocuments(text);
    return isRecord(value) ? (value as Document) : {};
  } catch (error) {
    throw new HelmChartError(
      `${path} does not render to valid YAML: ${error instanceof Error ? error.message : String(error)}`,
    );
  }
}
