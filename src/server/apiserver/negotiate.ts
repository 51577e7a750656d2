/** Content negotiation: selects the format of a response from the Accept header. */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';

export type ResponsePresentation =
  | { form: 'object' }
  | { form: 'table'; version: 'v1' | 'v1beta1' }
  | { form: 'metadata'; version: 'v1' | 'v1beta1' }
  | { form: 'metadataList'; version: 'v1' | 'v1beta1' }
  | { form: 'discovery'; version: 'v2' | 'v2beta1' };

const YAML_TYPE = 'application/yaml';
export const PROTOBUF_MEDIA_TYPE = 'application/vnd.kubernetes.protobuf';
/** The maximum number of alternatives considered in one Accept header. */
const ALTERNATIVES_MAX = 32;

interface MediaRange {
  type: string;
  parameters: Record<string, string>;
  quality: number;
}

/** A cache of parsed Accept headers, since clients keep sending the same few. */
const known = new BoundedCache<string, readonly MediaRange[]>({ bytesMax: MIB / 4 });

function parseAccept(accept: string): readonly MediaRange[] {
  const found = known.get(accept);
  if (found !== undefined) return found;
  const ranges = rangesIn(accept);
  known.set(accept, ranges);
  return ranges;
}

function rangesIn(accept: string): MediaRange[] {
  const ranges = accept
    .split(',')
    .slice(0, ALTERNATIVES_MAX)
    .map((one): MediaRange => {
      const [type = '', ...rest] = one.split(';').map((part) => part.trim());
      const parameters: Record<string, string> = Object.create(null) as Record<string, string>;
      for (const parameter of rest) {
        const at = parameter.indexOf('=');
        if (at > 0) parameters[parameter.slice(0, at).toLowerCase()] = parameter.slice(at + 1).replaceAll('"', '');
      }
      const quality = Number(parameters['q'] ?? '1');
      return { type: type.toLowerCase(), parameters, quality: Number.isFinite(quality) ? quality : 1 };
    })
    .filter((range) => range.type !== '' && range.quality > 0);
  // The sort is stable: alternatives of equal quality keep the client's order.
  return ranges.sort((a, b) => b.quality - a.quality);
}

function isJson(type: string): boolean {
  return type === 'application/json' || type === '*/*' || type === 'application/*';
}

/**
 * Returns the first requested form that is in `allowed`; undefined if there is none (406). Protobuf is only an encoding
 * of whole objects (protobuf-response.ts); tables and metadata are sent as JSON.
 */
export function negotiatePresentation(
  accept: string | undefined,
  allowed: ResponsePresentation['form'][],
): ResponsePresentation | undefined {
  if (accept === undefined || accept.trim() === '') return { form: 'object' };
  let protobufAsked = false;
  for (const range of parseAccept(accept)) {
    if (range.type === PROTOBUF_MEDIA_TYPE) {
      if (range.parameters['as'] === undefined) return { form: 'object' };
      protobufAsked = true;
    }
    if (range.type === YAML_TYPE && range.parameters['as'] === undefined) return { form: 'object' };
    if (!isJson(range.type)) continue;
    const found = presentationOf(range.parameters, allowed);
    if (found !== undefined) return found;
  }
  // client-go may accept only protobuf, but still reads a JSON response based on its Content-Type.
  return protobufAsked ? { form: 'object' } : undefined;
}

/** Returns true if the client prefers protobuf of whole objects to all forms of JSON and YAML. */
export function prefersProtobuf(accept: string | undefined): boolean {
  if (accept?.toLowerCase().includes(PROTOBUF_MEDIA_TYPE) !== true) return false;
  const first = parseAccept(accept).find(
    ({ type }) => isJson(type) || type === YAML_TYPE || type === PROTOBUF_MEDIA_TYPE,
  );
  return first?.type === PROTOBUF_MEDIA_TYPE && first.parameters['as'] === undefined;
}

/** Returns true if the client prefers YAML to all forms of JSON. */
export function prefersYaml(accept: string | undefined): boolean {
  if (accept?.toLowerCase().includes(YAML_TYPE) !== true) return false;
  return parseAccept(accept).find(({ type }) => isJson(type) || type === YAML_TYPE)?.type === YAML_TYPE;
}

function presentationOf(
  parameters: Record<string, string>,
  allowed: ResponsePresentation['form'][],
): ResponsePresentation | undefined {
  const as = parameters['as'];
  if (as === undefined) return { form: 'object' };
  const { g: group, v: version } = parameters;
  const meta = group === 'meta.k8s.io' && (version === 'v1' || version === 'v1beta1') ? version : undefined;
  let found: ResponsePresentation | undefined;
  if (as === 'Table' && meta !== undefined) found = { form: 'table', version: meta };
  if (as === 'PartialObjectMetadata' && meta !== undefined) found = { form: 'metadata', version: meta };
  if (as === 'PartialObjectMetadataList' && meta !== undefined) found = { form: 'metadataList', version: meta };
  if (
    as === 'APIGroupDiscoveryList' &&
    group === 'apidiscovery.k8s.io' &&
    (version === 'v2' || version === 'v2beta1')
  ) {
    found = { form: 'discovery', version };
  }
  return found !== undefined && allowed.includes(found.form) ? found : undefined;
}
