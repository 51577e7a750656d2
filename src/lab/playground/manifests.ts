/** Applies a pasted manifest to the playground's cluster, as `kubectl apply --server-side` does. */
import type { KubeObject } from '#src/api/object.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { nonEmptyTextValidator, mappingValidator } from '#src/base/validators.ts';
import type { TestbedApiClient, TestbedClock } from '#src/lab/controllers/stage.ts';
import { discoveredObjectPath, ResourceDiscovery } from '#src/lab/story/discovery.ts';

/** The default objects that Pods depend on. Creating the others, mostly roles, would double the time to start. */
export const isNeededAtStart = ({ kind }: KubeObject): boolean =>
  kind === 'Namespace' || /^(Priority|Storage|Ingress)Class$/.test(kind ?? '');

/** @throws YamlParseError, InvalidFieldError */
export const readPastedObjects = (manifest: string): KubeObject[] =>
  readYamlDocuments(manifest)
    .flatMap((one): unknown => (isRecord(one) && one['kind'] === 'List' ? one['items'] : (one ?? [])))
    .map((one, at) => {
      const field = `object ${at + 1}`;
      const { apiVersion, kind, metadata } = mappingValidator(one, field);
      nonEmptyTextValidator(apiVersion, `apiVersion of ${field}`);
      nonEmptyTextValidator(kind, `kind of ${field}`);
      nonEmptyTextValidator(mappingValidator(metadata, `metadata of ${field}`)['name'], `metadata.name of ${field}`);
      return one as KubeObject;
    });

/** Of `defaults`, it first applies the definitions that the objects need. Returns why each refused object was refused. */
export async function applyObjects(
  api: TestbedApiClient & { time: TestbedClock },
  { objects, defaults }: Record<'objects' | 'defaults', readonly KubeObject[]>,
): Promise<string[]> {
  const discovery = new ResourceDiscovery({ remedy: 'check the name, or paste its CustomResourceDefinition first' });
  const definitions = defaults.filter((one) =>
    objects.some(({ kind }) => kind === (one as { spec?: { names?: { kind: string } } }).spec?.names?.kind),
  );
  const refusals: string[] = [];
  for (const object of [...definitions, ...objects]) {
    const { kind = '', apiVersion, metadata: { namespace = 'default', name = '' } = {} } = object;
    try {
      const path = discoveredObjectPath(await discovery.find(api, kind, apiVersion), namespace, name);
      const query = 'fieldManager=playground&force=true&fieldValidation=Strict';
      // The output of `kubectl get` has fields that belong to another cluster.
      const metadata = { ...object.metadata, managedFields: undefined, resourceVersion: undefined, uid: undefined };
      const { code, body } = await api.send(
        'PATCH',
        `${path}?${query}`,
        { ...object, metadata },
        'application/apply-patch+yaml',
      );
      if (code >= 300) refusals.push(`${kind} ${name}: ${(body as { message: string }).message}`);
    } catch (error) {
      refusals.push(`${kind} ${name}: ${errorMessageOf(error)}`);
    }
  }
  return refusals;
}
