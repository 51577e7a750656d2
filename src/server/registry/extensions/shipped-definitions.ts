/**
 * Upgrades the CustomResourceDefinitions that a release ships for other projects' APIs: Gateway API and volume snapshots.
 * A group is left alone as a whole if the user has replaced or changed one of its definitions, because the definitions
 * of a group belong to one release of that API.
 */
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import { CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import type { Client, WriteOptions } from '#src/client/client.ts';

/** The annotation that marks the CRDs provided by a release. */
export const GIVEN_ANNOTATION = 'kontiki/given';
/** Rises with each change of a shipped definition, so that a leader of an earlier release does not undo an upgrade. */
export const REVISION_ANNOTATION = 'kontiki/revision';
/** The generation that the last upgrade wrote. `kubectl apply` keeps our annotations, but raises the generation. */
const GENERATION_ANNOTATION = 'kontiki/generation';
/** The annotation that marks a CRD which a Helm chart has taken over. */
const HELM_RELEASE = 'meta.helm.sh/release-name';

/** Whether a release provided the CRD, no chart has taken it over, and it is not being deleted. */
export const isBuiltInCrd = ({
  metadata: { annotations = {}, deletionTimestamp },
}: CustomResourceDefinition): boolean =>
  GIVEN_ANNOTATION in annotations && !(HELM_RELEASE in annotations) && deletionTimestamp === undefined;

/** Both numbers are 1 in the definitions of releases up to 0.5.0, which have neither annotation. */
const numberIn = ({ metadata }: CustomResourceDefinition, annotation: string): number =>
  Number(metadata.annotations?.[annotation] ?? 1);

const isUntouched = (stored: CustomResourceDefinition): boolean =>
  isBuiltInCrd(stored) && stored.metadata.generation === numberIn(stored, GENERATION_ANNOTATION);

/** Brings the stored definitions up to the shipped ones. It creates none. @throws the ApiError of a rejected update. */
export async function upgradeShippedDefinitions(
  client: Client,
  shipped: readonly CustomResourceDefinition[],
  options: WriteOptions,
): Promise<void> {
  if (shipped.length === 0) return;
  const { items } = await client.list<CustomResourceDefinition>(CUSTOM_RESOURCE_DEFINITIONS);
  const replaced = new Set(items.filter((one) => !isUntouched(one)).map(({ spec }) => spec.group));
  for (const wanted of shipped) {
    const stored = items.find(({ metadata }) => metadata.name === wanted.metadata.name);
    if (stored === undefined || replaced.has(stored.spec.group)) continue;
    if (numberIn(stored, REVISION_ANNOTATION) >= numberIn(wanted, REVISION_ANNOTATION)) continue;
    const checked = { ...options, isChecked: true };
    const next = upgraded(stored, wanted);
    // Only the server knows whether the generation rises: it compares the specs after it has added their defaults.
    const { generation } = (await client.update(CUSTOM_RESOURCE_DEFINITIONS, next, { ...checked, dryRun: true }))
      .metadata;
    const annotations = { ...next.metadata.annotations, [GENERATION_ANNOTATION]: String(generation) };
    await client.update(CUSTOM_RESOURCE_DEFINITIONS, { ...next, metadata: { ...next.metadata, annotations } }, checked);
  }
}

function upgraded(stored: CustomResourceDefinition, wanted: CustomResourceDefinition): CustomResourceDefinition {
  // A version that was once served stays, since clients use it and objects may be stored in it.
  const former = stored.spec.versions
    .filter(({ name }) => !wanted.spec.versions.some((version) => version.name === name))
    .map((version) => ({ ...version, storage: false }));
  const annotations = { ...stored.metadata.annotations, ...wanted.metadata.annotations };
  const labels = { ...stored.metadata.labels, ...wanted.metadata.labels };
  return {
    ...stored,
    metadata: { ...stored.metadata, annotations, ...(Object.keys(labels).length === 0 ? {} : { labels }) },
    spec: { ...wanted.spec, versions: [...wanted.spec.versions, ...former] },
  };
}
