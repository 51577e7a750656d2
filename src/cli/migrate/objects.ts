/** Collects the objects that `migrate check` has read, checks their shape, and keeps account of all that it does not use. */
import { validateAgainstSchema } from '#src/api/custom/check-value.ts';
import { SchemaPatternCache } from '#src/api/custom/patterns.ts';
import type { JsonSchema } from '#src/api/custom/schema.ts';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { ValidationCauses } from '#src/api/validation/causes.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { readManifests } from '#src/host/manifests.ts';
import { GATEWAY_API_GROUP } from '#src/network/ingress/gateway/objects.ts';
import { exportedTitleOf, recordOf, recordsOf, textOf } from '#src/network/ingress/migration/export.ts';

/** The kinds that the check reads, besides policies. It counts the others. */
export const CHECKED_KINDS =
  /^(?:Ingress(?:Class|Route(?:TCP|UDP)?)?|Gateway(?:Class)?|(?:HTTP|GRPC|TLS|TCP|UDP)Route|ListenerSet|ReferenceGrant|Middleware|TLS(?:Option|Store)|HelmChart(?:Config)?|Namespace|Service|ConfigMap|Secret|PersistentVolume(?:Claim)?|Deployment|DaemonSet|StatefulSet|(?:Cron)?Job|Pod|\w+Policy)$/;
/** The others are kinds of Kubernetes, whose names add-ons use too, as Knative does for Service and Ingress. */
const ADD_ON_KINDS = /^(?:IngressRoute|Middleware|TLS(?:Option|Store)|HelmChart|(?!NetworkPolicy)\w+Policy$)/;
const CLUSTER_SCOPED = /^(?:(?:Ingress|Gateway)Class|Namespace|PersistentVolume)$/;

export class ExportedObjects {
  /** What was given and could not be read. It may bear on any site. */
  readonly unread: string[] = [];
  /** The number of objects of each kind that bears on no verdict. */
  readonly otherKinds = new Map<string, number>();
  readonly #objects = new Map<string, KubeObject>();
  #gatewaySchemas: Promise<Map<unknown, JsonSchema>> | undefined;

  get all(): KubeObject[] {
    return [...this.#objects.values()];
  }

  /**
   * Adds an object, or those of a list or an array. `where` names the document in messages.
   * @throws Error that names the object and the field.
   */
  async add(document: unknown, where: string, ofList: { apiVersion?: unknown; kind?: string } = {}): Promise<void> {
    const {
      items,
      kind: written,
      apiVersion,
    } = Array.isArray(document) ? { items: document, kind: 'List', apiVersion: 'v1' } : recordOf(document);
    if (Array.isArray(items) || (items === null && textOf(written)?.endsWith('List') === true)) {
      // The API leaves the type out of a list's items.
      const kind = textOf(written)?.replace(/List$/, '');
      for (const [i, item] of [items ?? []].flat().entries())
        await this.add(item, `${where}, item ${i + 1}`, kind ? { apiVersion, kind } : {});
      return;
    }
    const value: Record<string, unknown> = { ...ofList, ...recordOf(document) };
    const { kind, metadata } = value;
    // Helm prints these lines before a chart that it has pulled from a registry.
    if (isRecord(document) && 'Pulled' in document && kind === undefined) return;
    if (kind === 'Kustomization' && metadata === undefined)
      return void this.unread.push(`${where} is a Kustomization; give what 'kubectl kustomize' prints instead`);
    if (typeof kind !== 'string' || !isRecord(metadata))
      throw new Error(`${where} has no kind or no metadata; it must be what 'kubectl get -o yaml' prints`);
    const [group = '', version] = (textOf(value['apiVersion']) ?? '').split('/');
    const isNamesake =
      version !== undefined && !ADD_ON_KINDS.test(kind) && group.includes('.') && !group.endsWith('.k8s.io');
    if (isNamesake && kind === 'NetworkPolicy') {
      // Under another kind it counts among the plug-ins' policies, whose rules are not read, and not among those of Kubernetes.
      const names = { name: String(metadata['name']), namespace: textOf(metadata['namespace']) ?? 'default' };
      const policy = { kind: `${group} ${kind}`, metadata: names };
      this.#objects.set(exportedTitleOf(policy), policy);
      return;
    }
    if (isNamesake || !CHECKED_KINDS.test(kind)) {
      const name = isNamesake ? `${kind}.${group}` : kind;
      return void this.otherKinds.set(name, (this.otherKinds.get(name) ?? 0) + 1);
    }
    try {
      const given = await this.#decode(value, kind);
      const namespace = CLUSTER_SCOPED.test(kind) ? {} : { namespace: given.metadata?.namespace ?? 'default' };
      const object = { ...given, kind, metadata: { ...given.metadata, ...namespace } };
      // An old class may be given together with the one that takes its place, and Traefik has its kinds in two groups.
      const key = `${ADD_ON_KINDS.test(kind) ? group : ''} ${exportedTitleOf(object)} ${textOf(recordOf(value['spec'])['controller'])}`;
      const before = recordOf(this.#objects.get(key));
      const contentOf = (one: Record<string, unknown>): string =>
        JSON.stringify([one['spec'], one['data'], recordOf(one['metadata'])['annotations']]);
      if (this.#objects.has(key) && contentOf(before) !== contentOf(object))
        this.unread.push(
          `${exportedTitleOf(object)} is given twice, with different contents; only that of ${where} is judged`,
        );
      this.#objects.set(key, object);
    } catch (error) {
      const why = `${where}: ${kind} ${String(metadata['name'])}: ${errorMessageOf(error)}`;
      // Repositories hold encrypted Secrets. A site that needs one is unknown, as if it were missing.
      if (kind === 'Secret')
        this.otherKinds.set('unreadable Secret', (this.otherKinds.get('unreadable Secret') ?? 0) + 1);
      else throw new Error(why, { cause: error });
    }
  }

  /** A stored object may break rules that are newer than it, so only the types of fields and their presence are checked. */
  async #decode(value: Record<string, unknown>, kind: string): Promise<KubeObject> {
    const isOfGateways =
      /^(?:Gateway(?:Class)?|(?:HTTP|GRPC|TLS|TCP|UDP)Route|ListenerSet|ReferenceGrant|BackendTLSPolicy)$/.test(kind);
    const apiVersion = textOf(value['apiVersion']) ?? (isOfGateways ? `${GATEWAY_API_GROUP}/v1` : 'v1');
    if (apiVersion.startsWith(GATEWAY_API_GROUP)) {
      const schema = (await (this.#gatewaySchemas ??= readGatewaySpecSchemas())).get(kind) ?? {};
      const causes = new ValidationCauses();
      validateAgainstSchema(
        { causes, patterns: new SchemaPatternCache(), path: 'spec' },
        schema,
        value['spec'] ?? null,
        undefined,
      );
      const cause = causes.list.find(
        ({ reason }) => reason === 'FieldValueTypeInvalid' || reason === 'FieldValueRequired',
      );
      if (cause !== undefined) throw new Error(`${cause.field}: ${cause.message}`);
      return { ...value, apiVersion: isOfGateways ? `${GATEWAY_API_GROUP}/v1` : apiVersion };
    }
    if (kind === 'Ingress' && apiVersion !== 'networking.k8s.io/v1')
      throw new Error(`it has the apiVersion ${apiVersion}; only networking.k8s.io/v1 is read`);
    const builtIn = findKindByName(apiVersion, kind);
    if (builtIn === undefined) return value;
    const object: KubeObject = decodeObjectOfKind({ ...value, apiVersion }, builtIn, {
      fieldValidation: 'Ignore',
    }).object;
    if (kind === 'Ingress') requireBackends(object as Ingress);
    return kind === 'Secret' ? withoutPrivateKeys(object as Secret) : object;
  }
}

function requireBackends({ spec }: Ingress): void {
  for (const [i, { http }] of (spec?.rules ?? []).entries()) {
    const { paths } = recordOf(http);
    if (http !== undefined && !Array.isArray(paths)) throw new Error(`spec.rules[${i}].http.paths: Required value`);
    const at = recordsOf(paths).findIndex(({ backend }) => !isRecord(backend));
    if (at >= 0) throw new Error(`spec.rules[${i}].http.paths[${at}].backend: Required value`);
  }
}

/** No verdict depends on a private key. */
function withoutPrivateKeys({ stringData = {}, ...secret }: Secret): Secret {
  const written = Object.entries(stringData).map(([key, text]) => [key, Buffer.from(text).toString('base64')] as const);
  const pairs = [...Object.entries(secret.data ?? {}), ...written];
  return { ...secret, data: Object.fromEntries(pairs.filter(([key]) => !key.endsWith('.key'))) };
}

async function readGatewaySpecSchemas(): Promise<Map<unknown, JsonSchema>> {
  const isOther = ({ metadata }: KubeObject): Promise<boolean> =>
    Promise.resolve(metadata?.name?.endsWith(GATEWAY_API_GROUP) !== true);
  const definitions = (await readManifests(isOther)).map((one) => recordOf(recordOf(one)['spec']));
  return new Map(
    definitions.map(({ names, versions }) => {
      const schema: JsonSchema = recordOf(recordOf(recordsOf(versions)[0]?.['schema'])['openAPIV3Schema']);
      return [recordOf(names)['kind'], schema.properties?.['spec'] ?? {}];
    }),
  );
}
