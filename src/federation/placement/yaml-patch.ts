/**
 * Applies a JSON patch to a YAML file inside an object. Only the application knows whether it reads `no` or `0400` as
 * kubectl does, so such scalars keep their spelling, and a string that any reader could mistake for another type is
 * quoted.
 */
import { Document, parseDocument, visit } from 'yaml';
import { applyJsonPatch } from '#src/api/patch/json-patch.ts';
import { isPlainYamlString } from '#src/base/kubernetes-yaml.ts';

/** The marker that precedes the source text of a scalar that is written back without quotes. */
const VERBATIM = '\0verbatim\0';

export function patchYaml(text: string, patches: readonly { op: string; path: string; value: unknown }[]): string {
  const { value, plainKeys } = readVerbatim(text);
  // YAML's failsafe schema is used because it does not add quotes to a string that looks like a number.
  const changed = new Document(applyJsonPatch(value, patches), { schema: 'failsafe' });
  visit(changed, {
    Scalar(place, scalar) {
      const content = scalar.value;
      if (typeof content !== 'string') scalar.value = JSON.stringify(content ?? null);
      else if (content.startsWith(VERBATIM)) scalar.value = content.slice(VERBATIM.length);
      else if (!isPlainYamlString(content) && !(place === 'key' && plainKeys.has(content)))
        scalar.type = 'QUOTE_DOUBLE';
    },
  });
  return changed.toString();
}

/**
 * Parses YAML and marks its unquoted scalars. Keys get no marker, since patches address them; `plainKeys` lists the
 * unquoted keys instead.
 */
function readVerbatim(text: string): { value: unknown; plainKeys: Set<string> } {
  const document = parseDocument(text);
  const [error] = document.errors;
  if (error !== undefined) throw error;
  const plainKeys = new Set<string>();
  visit(document, {
    Scalar(place, scalar) {
      const { type, tag, source = '' } = scalar;
      if (type !== 'PLAIN' || tag !== undefined || source === '' || isPlainYamlString(source)) return;
      if (place === 'key') plainKeys.add(source);
      scalar.value = place === 'key' ? source : VERBATIM + source;
    },
  });
  return { value: document.toJS(), plainKeys };
}
