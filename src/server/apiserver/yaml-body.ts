/** Reads the YAML body of a request: one document, read as kubectl reads a file. */
import { parseAllDocuments, type Document } from 'yaml';
import { isEmptyYamlNode, readYamlDocument, UNTYPED_YAML_OPTIONS, YamlParseError } from '#src/base/kubernetes-yaml.ts';
import type { ParsedJson } from '#src/base/strict-json.ts';
import { decodeText, EncodingError } from '#src/base/text.ts';

export { YamlParseError as YamlProblem };

/** Parses the body, which may have at most one non-empty document. @throws `YamlParseError`. */
export function readYamlBody(bytes: Uint8Array): ParsedJson {
  const text = decodeYamlText(bytes);
  let documents: Document.Parsed[];
  try {
    documents = parseAllDocuments(text, UNTYPED_YAML_OPTIONS) as Document.Parsed[];
  } catch (error) {
    if (error instanceof RangeError) throw new YamlParseError(TOO_DEEP, { cause: error });
    throw error;
  }
  const filled: Document.Parsed[] = [];
  for (const document of documents) {
    const [problem] = document.errors;
    if (problem !== undefined) throw new YamlParseError(inWords(problem.message));
    if (!isEmptyYamlNode(document.contents)) filled.push(document);
  }
  if (filled.length > 1)
    throw new YamlParseError(`yaml: the text holds ${filled.length} documents; a request takes one, send each alone`);
  const [document] = filled;
  return document === undefined ? { value: null, duplicates: [] } : readYamlDocument(document);
}

const TOO_DEEP = 'yaml: the text is nested too deeply';

/**
 * Rewrites a parser error so that it starts with the line number, as in Go's library, and shows no parser internals.
 */
function inWords(message: string): string {
  if (/call stack/i.test(message)) return TOO_DEEP;
  const [first = ''] = message.split('\n');
  const [, what = first, line] = /^(.*?) at line (\d+), column \d+:?$/.exec(first) ?? [];
  return line === undefined ? `yaml: ${what}` : `yaml: line ${line}: ${what}`;
}

/** Decodes the body as text. @throws `YamlParseError` for encodings other than UTF-8 and UTF-16. */
export function decodeYamlText(bytes: Uint8Array): string {
  try {
    return decodeText(bytes);
  } catch (error) {
    if (error instanceof EncodingError) throw new YamlParseError(`yaml: ${error.message}`, { cause: error });
    throw error;
  }
}
