/**
 * The table of type facts: what every API type looks like in JSON and in protobuf. A test compares it with the Go
 * types of Kubernetes (test/api/go-types.test.ts).
 *
 * One file per group/version, one line per type (continued lines are indented): the type's short name, then its fields:
 *
 *   name:TYPE#NUMBER FLAGS      a field with its protobuf number; `+TYPE#NUMBER` is an inlined struct, number 0: not in protobuf
 *   TYPE                        a scalar, a struct of this file, or `core-v1.Container`; `[]` list of, `{}` map to, `{}[]` map to lists
 *   ?  left out of JSON when empty     *  a pointer: zero is a value     ~  optional, yet always written     !  required, yet `?`
 *   &  a struct or a time that is no pointer in Go: always written, whatever `?` says
 *   @atomic @set @map(keys) @granular     list or map semantics of server-side apply
 *   ^merge:key                  strategy of strategic merge patch, and the key that identifies the items
 *   =value                      default, in JSON or as plain text     |A|B   closed set of values (`_` for a space)
 */
import { admissionV1TypeTable } from './admission-v1.ts';
import { admissionregistrationV1TypeTable } from './admissionregistration-v1.ts';
import { apiextensionsV1TypeTable } from './apiextensions-v1.ts';
import { apiregistrationV1TypeTable } from './apiregistration-v1.ts';
import { appsV1TypeTable } from './apps-v1.ts';
import { authenticationV1TypeTable } from './authentication-v1.ts';
import { authorizationV1TypeTable } from './authorization-v1.ts';
import { autoscalingV1TypeTable } from './autoscaling-v1.ts';
import { autoscalingV2TypeTable } from './autoscaling-v2.ts';
import { batchV1TypeTable } from './batch-v1.ts';
import { certificatesV1TypeTable } from './certificates-v1.ts';
import { coordinationV1TypeTable } from './coordination-v1.ts';
import { coreV1TypeTable } from './core-v1.ts';
import { discoveryV1TypeTable } from './discovery-v1.ts';
import { eventsV1TypeTable } from './events-v1.ts';
import { flowcontrolV1TypeTable } from './flowcontrol-v1.ts';
import { metaV1TypeTable } from './meta-v1.ts';
import { metricsV1TypeTable } from './metrics-v1.ts';
import { metricsV1beta1TypeTable } from './metrics-v1beta1.ts';
import { networkingV1TypeTable } from './networking-v1.ts';
import { nodeV1TypeTable } from './node-v1.ts';
import { policyV1TypeTable } from './policy-v1.ts';
import { rbacV1TypeTable } from './rbac-v1.ts';
import { resourceV1TypeTable } from './resource-v1.ts';
import { schedulingV1TypeTable } from './scheduling-v1.ts';
import { schedulingV1alpha2TypeTable } from './scheduling-v1alpha2.ts';
import { storageV1TypeTable } from './storage-v1.ts';
import { storagemigrationV1TypeTable } from './storagemigration-v1.ts';

/** Leaf types; every other type name is the full `io.k8s.…` name of a struct. */
export type ScalarType =
  | 'string'
  | 'bytes'
  | 'boolean'
  | 'int32'
  | 'int64'
  | 'double'
  | 'Quantity'
  | 'IntOrString'
  | 'Time'
  | 'MicroTime'
  | 'Duration'
  | 'RawExtension'
  | 'FieldsV1';

export interface FieldSchema {
  /** The field's JSON name; '' for an inlined struct. */
  readonly name: string;
  /** Protobuf number; 0 when the field is not in protobuf (TypeMeta). */
  readonly number: number;
  /** A ScalarType or the full name of a struct. */
  readonly type: string;
  readonly shape: 'single' | 'list' | 'map' | 'mapOfLists';
  /**
   * True for an inlined struct: in JSON its fields belong to the parent, while in protobuf it is a separate message.
   */
  readonly inline: boolean;
  /** True if the field is omitted from JSON when empty, meaning zero for a plain value and absent for a pointer. */
  readonly omitEmpty: boolean;
  /** True if the field is a pointer in Go, so that zero and absent are different values. */
  readonly pointer: boolean;
  /**
   * True if the field is serialized even when empty. This holds for fields without `omitempty`, and for plain structs
   * and times, which Go never omits.
   */
  readonly always: boolean;
  readonly required: boolean;
  readonly listType: 'atomic' | 'set' | 'map' | undefined;
  readonly mapKeys: readonly string[];
  readonly mapType: 'atomic' | 'granular' | undefined;
  readonly mergeKey: string | undefined;
  /** The strategic merge patch strategy: 'merge', 'replace', 'retainKeys', or several joined by a comma. */
  readonly patchStrategy: string | undefined;
  readonly enum: readonly string[] | undefined;
  readonly default: unknown;
}

export interface TypeSchema {
  /** The full type name, such as `io.k8s.api.core.v1.Pod`. */
  readonly name: string;
  /** The fields as declared, for protobuf: an inlined struct is one entry. */
  readonly declared: readonly FieldSchema[];
  /** The fields for JSON, those of inlined structs included. */
  readonly fields: readonly FieldSchema[];
  readonly byName: ReadonlyMap<string, FieldSchema>;
  readonly byNumber: ReadonlyMap<number, FieldSchema>;
}

const GROUPS: Record<string, readonly [group: string, rows: string]> = {
  'admission-v1': ['io.k8s.api.admission.v1', admissionV1TypeTable],
  'admissionregistration-v1': ['io.k8s.api.admissionregistration.v1', admissionregistrationV1TypeTable],
  'apiextensions-v1': ['io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1', apiextensionsV1TypeTable],
  'apiregistration-v1': ['io.k8s.kube-aggregator.pkg.apis.apiregistration.v1', apiregistrationV1TypeTable],
  'apps-v1': ['io.k8s.api.apps.v1', appsV1TypeTable],
  'authentication-v1': ['io.k8s.api.authentication.v1', authenticationV1TypeTable],
  'authorization-v1': ['io.k8s.api.authorization.v1', authorizationV1TypeTable],
  'autoscaling-v1': ['io.k8s.api.autoscaling.v1', autoscalingV1TypeTable],
  'autoscaling-v2': ['io.k8s.api.autoscaling.v2', autoscalingV2TypeTable],
  'batch-v1': ['io.k8s.api.batch.v1', batchV1TypeTable],
  'certificates-v1': ['io.k8s.api.certificates.v1', certificatesV1TypeTable],
  'coordination-v1': ['io.k8s.api.coordination.v1', coordinationV1TypeTable],
  'core-v1': ['io.k8s.api.core.v1', coreV1TypeTable],
  'discovery-v1': ['io.k8s.api.discovery.v1', discoveryV1TypeTable],
  'events-v1': ['io.k8s.api.events.v1', eventsV1TypeTable],
  'flowcontrol-v1': ['io.k8s.api.flowcontrol.v1', flowcontrolV1TypeTable],
  'meta-v1': ['io.k8s.apimachinery.pkg.apis.meta.v1', metaV1TypeTable],
  'metrics-v1': ['io.k8s.metrics.pkg.apis.metrics.v1', metricsV1TypeTable],
  'metrics-v1beta1': ['io.k8s.metrics.pkg.apis.metrics.v1beta1', metricsV1beta1TypeTable],
  'networking-v1': ['io.k8s.api.networking.v1', networkingV1TypeTable],
  'node-v1': ['io.k8s.api.node.v1', nodeV1TypeTable],
  'policy-v1': ['io.k8s.api.policy.v1', policyV1TypeTable],
  'rbac-v1': ['io.k8s.api.rbac.v1', rbacV1TypeTable],
  'resource-v1': ['io.k8s.api.resource.v1', resourceV1TypeTable],
  'scheduling-v1': ['io.k8s.api.scheduling.v1', schedulingV1TypeTable],
  'scheduling-v1alpha2': ['io.k8s.api.scheduling.v1alpha2', schedulingV1alpha2TypeTable],
  'storage-v1': ['io.k8s.api.storage.v1', storageV1TypeTable],
  'storagemigration-v1': ['io.k8s.api.storagemigration.v1', storagemigrationV1TypeTable],
};

const SCALARS: ReadonlySet<string> = new Set<ScalarType>([
  'string',
  'bytes',
  'boolean',
  'int32',
  'int64',
  'double',
  'Quantity',
  'IntOrString',
  'Time',
  'MicroTime',
  'Duration',
  'RawExtension',
  'FieldsV1',
]);

const FIELD =
  /^(?:\+|(?<name>[^:]+):)(?<shape>\{\}\[\]|\{\}|\[\])?(?<type>[\w.-]+)#(?<number>\d+)(?<flags>[?*~!]*)(?<plain>&?)(?:@(?<list>\w+)(?:\((?<keys>[^)]*)\))?)?(?:\^(?<strategy>[\w,]+)(?::(?<mergeKey>\w+))?)?(?:=(?<default>[^|]*))?(?:\|(?<enum>.*))?$/;

const SHAPES: Record<string, FieldSchema['shape']> = { '': 'single', '[]': 'list', '{}': 'map', '{}[]': 'mapOfLists' };

function parseDefault(type: string, text: string | undefined): unknown {
  if (text === undefined) return undefined;
  if (text === '""') return '';
  return type === 'string' ? text : (JSON.parse(text) as unknown);
}

function fullName(type: string, group: string): string {
  if (SCALARS.has(type)) return type;
  const dot = type.indexOf('.');
  if (dot < 0) return `${group}.${type}`;
  return `${GROUPS[type.slice(0, dot)]?.[0]}.${type.slice(dot + 1)}`;
}

/**
 * Returns true for the primitive types, which are not pointers by default. Structs and times are pointers unless they
 * have the flag `&`.
 */
function isPlain(type: string): boolean {
  return ['string', 'boolean', 'int32', 'int64', 'double'].includes(type);
}

function parseField(text: string, group: string): FieldSchema {
  const part = FIELD.exec(text)?.groups;
  if (part === undefined) throw new Error(`type facts: cannot read field ${text} of ${group}`);
  const flags = part['flags'] ?? '';
  const type = fullName(part['type'] ?? '', group);
  const shape = SHAPES[part['shape'] ?? ''] ?? 'single';
  const listOrMapType = part['list'];
  return {
    name: part['name'] ?? '',
    number: Number(part['number']),
    type,
    shape,
    inline: part['name'] === undefined,
    omitEmpty: flags.includes('?'),
    pointer: flags.includes('*'),
    always: part['plain'] === '&' || (/^[~!]*$/.test(flags) && (shape !== 'single' || isPlain(type))),
    required: flags === '' || flags.includes('!'),
    listType: shape === 'list' ? (listOrMapType as FieldSchema['listType']) : undefined,
    mapKeys: part['keys']?.split(',') ?? [],
    mapType: shape === 'list' ? undefined : (listOrMapType as FieldSchema['mapType']),
    mergeKey: part['mergeKey'],
    patchStrategy: part['strategy'],
    enum: part['enum']?.split('|').map((value) => (value === '""' ? '' : value.replaceAll('_', ' '))),
    default: parseDefault(type, part['default']),
  };
}

/** A type whose line in the table has not been parsed yet. */
interface Unread {
  line: string;
  group: string;
}

function linesOfTypes(): Map<string, Unread | TypeSchema> {
  const lines = new Map<string, Unread>();
  for (const [group, text] of Object.values(GROUPS))
    for (const line of text.trim().split(/\n(?! )/)) lines.set(`${group}.${/^\S+/.exec(line)?.[0]}`, { line, group });
  return lines;
}

/** All struct types, keyed by full name. Each is parsed on first use, since a cluster uses only some of them. */
class Types {
  readonly #types = linesOfTypes();

  get(name: string): TypeSchema | undefined {
    const found = this.#types.get(name);
    if (found === undefined || !('line' in found)) return found;
    const [, ...texts] = found.line.split(/\s+/);
    const declared = texts.map((text) => parseField(text, found.group));
    const fields = declared.some(({ inline }) => inline) ? this.#melt(declared) : declared;
    const type: TypeSchema = {
      name,
      declared,
      fields,
      byName: new Map(fields.map((field) => [field.name, field])),
      byNumber: new Map(declared.filter((field) => field.number > 0).map((field) => [field.number, field])),
    };
    this.#types.set(name, type);
    return type;
  }

  /** Replaces inlined structs by their fields. */
  #melt(fields: readonly FieldSchema[]): FieldSchema[] {
    return fields.flatMap((field) => (field.inline ? (this.get(field.type)?.fields ?? []) : [field]));
  }

  keys(): Iterable<string> {
    return this.#types.keys();
  }

  *values(): Iterable<TypeSchema> {
    for (const name of this.keys()) yield this.get(name)!;
  }
}

export const API_TYPE_SCHEMAS = new Types();

/** Returns the schema of a struct type; undefined for scalars and unknown names. */
export function findTypeSchema(name: string): TypeSchema | undefined {
  return API_TYPE_SCHEMAS.get(name);
}

/** Returns the schema of a struct type. An unknown name is a bug, and throws. */
export function requireTypeSchema(name: string): TypeSchema {
  const type = API_TYPE_SCHEMAS.get(name);
  if (type === undefined) throw new Error(`no facts about type ${name}`);
  return type;
}

/** Returns a type's JSON fields, including those of inlined structs. */
export function jsonFieldsOfType(name: string): readonly FieldSchema[] {
  return requireTypeSchema(name).fields;
}
