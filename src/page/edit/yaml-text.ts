/**
 * Converts objects to YAML and back. This file is loaded on demand, with the editor or when the user first makes a
 * change.
 */
import { LineCounter, parseDocument, type Document, type Node } from 'yaml';
import {
  readYamlDocument,
  UNTYPED_YAML_OPTIONS,
  writeYamlDocument,
  YamlParseError,
} from '#src/base/kubernetes-yaml.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';

/** The annotation in which kubectl keeps a copy of the whole object. */
export const KUBECTL_LAST_APPLIED_KEY = 'kubectl.kubernetes.io/last-applied-configuration';

/** Removes fields that nobody edits. */
export function withoutBookkeepingFields(object: DashboardKubeObject): DashboardKubeObject {
  const { managedFields: _managers, annotations = {}, ...metadata } = object.metadata;
  const { [KUBECTL_LAST_APPLIED_KEY]: _applied, ...others } = annotations;
  return { ...object, metadata: { ...metadata, ...(Object.keys(others).length === 0 ? {} : { annotations: others }) } };
}

/**
 * Formats an object as YAML. The first fields get a fixed order, since the API orders them differently in responses to
 * writes and to watches.
 */
export function formatObjectAsYaml(object: DashboardKubeObject): string {
  const { apiVersion, kind, metadata, ...fields } = withoutBookkeepingFields(object);
  return writeYamlDocument({ apiVersion, kind, metadata, ...fields });
}

export interface YamlEditorError {
  from: number;
  to: number;
  message: string;
}

/** Formats an error with its line number. An error at positions 0 to 1 concerns the text as a whole. */
export function formatYamlEditorError(text: string, { from, to, message }: YamlEditorError): string {
  return from === 0 && to === 1 ? message : `line ${text.slice(0, from).split('\n').length}: ${message}`;
}

export interface ParsedEditorYaml {
  object?: DashboardKubeObject;
  mistakes: YamlEditorError[];
  document: Document;
}

/** Parser options for the editor, which shows positions itself. */
export const EDITOR_PARSE_OPTIONS = { ...UNTYPED_YAML_OPTIONS, prettyErrors: false } as const;

/** Reads a document that was parsed with `EDITOR_PARSE_OPTIONS`, as kubectl would. The value is null if there are errors. */
export function readEditedDocument(document: Document.Parsed): { value: unknown; mistakes: YamlEditorError[] } {
  const mistakes = document.errors.map(({ pos: [from, to], message }) => ({
    from,
    to: Math.max(to, from + 1),
    message,
  }));
  if (mistakes.length > 0) return { value: null, mistakes };
  try {
    const { value, duplicates } = readYamlDocument(document);
    if (duplicates.length === 0) return { value: structuredClone(value), mistakes };
    const twice = duplicates.map((field) => ({
      ...findFieldRange(document, field),
      message: `duplicate field ${field}`,
    }));
    return { value: null, mistakes: twice };
  } catch (error) {
    if (!(error instanceof YamlParseError)) throw error;
    const [from, to] = document.range;
    return { value: null, mistakes: [{ from, to: Math.max(to, from + 1), message: error.message }] };
  }
}

export function parseEditorYaml(text: string): ParsedEditorYaml {
  const document = parseDocument(text, { ...EDITOR_PARSE_OPTIONS, lineCounter: new LineCounter() });
  const { value, mistakes } = readEditedDocument(document);
  const object = value as DashboardKubeObject | null;
  if (mistakes.length === 0 && (typeof object !== 'object' || object?.metadata?.name === undefined))
    mistakes.push({ from: 0, to: 1, message: 'metadata.name is missing' });
  return { document, mistakes, ...(mistakes.length === 0 && object !== null ? { object } : {}) };
}

/** Finds a field such as `spec.containers[0].image` in the text; if it is missing, the closest parent that exists. */
export function findFieldRange(document: Document, field: string): { from: number; to: number } {
  const path = [...field.matchAll(/[^.[\]]+/g)].map(([part]) => (/^\d+$/.test(part) ? Number(part) : part));
  for (let length = path.length; length > 0; length -= 1) {
    const node = document.getIn(path.slice(0, length), true) as Node | undefined;
    const range = node?.range;
    if (range) return { from: range[0], to: Math.max(range[1], range[0] + 1) };
  }
  return { from: 0, to: 1 };
}
