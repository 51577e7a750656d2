/** Reads files that users write or edit. Every command and the node use it, so that all accept the same formats. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { isPair, isScalar, visit } from 'yaml';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { ambiguousNumberReadings, decodeText, describeAmbiguousNumber } from '#src/base/text.ts';
import { parseSingleYamlDocument, type YamlDocument } from '#src/base/yaml-document.ts';

/** Reads and decodes a text file. @throws File system errors, and EncodingError. */
export const readTextFile = (path: string): string => decodeText(readFileSync(path));

/** Reads a YAML file. @throws Error with the line of the first syntax error, and those of `readTextFile`. */
export function readYamlFile(path: string, read = readTextFile): YamlDocument {
  const parsed = parseSingleYamlDocument(read(path));
  const [first] = parsed.errors;
  if (first !== undefined) throw new Error(`line ${parsed.lines.linePos(first.offset).line}: ${first.message}`);
  return parsed;
}

/** Reads a file with one Kubernetes object, in the same way as kubectl. @throws The same as `readYamlFile`. */
export function readManifestFile(path: string): unknown {
  // The file is parsed once for its error messages, which name the line and the fix.
  readYamlFile(path);
  return structuredClone(
    readYamlDocuments(readTextFile(path).replaceAll(/\r\n?/g, '\n')).find((one) => one !== null) ?? null,
  );
}

/**
 * The manifest files in a folder, sorted by name; undefined if the path is not a folder. @throws File system errors.
 */
export function manifestFilesIn(path: string): string[] | undefined {
  if (!statSync(path).isDirectory()) return undefined;
  const names = readdirSync(path).filter((name) => /\.(ya?ml|json)$/.test(name));
  return names.toSorted().map((name) => join(path, name));
}

/** Reads a settings file, including its comments. `what` names the file in messages. @throws CONFIG_INVALID. */
export function readSettingsDocument(path: string, what = 'the settings file'): YamlDocument {
  try {
    const parsed = readYamlFile(path);
    refuseAmbiguousNumbers(parsed);
    // An alias without its anchor is detected only by this conversion.
    parsed.document.toJS();
    return parsed;
  } catch (error) {
    throw new KontikiError(
      'CONFIG_INVALID',
      `${what} ${path} cannot be read: ${errorMessageOf(error)}`,
      'never',
      error,
    );
  }
}

/** Reads the value of a settings file. @throws CONFIG_INVALID. */
export const readSettingsFile = (path: string, what?: string): unknown =>
  readSettingsDocument(path, what).document.toJS();

function refuseAmbiguousNumbers({ document, lines }: YamlDocument): void {
  visit(document, {
    Scalar(_key, { value, source = '', range }, path) {
      if (typeof value !== 'number' || ambiguousNumberReadings(source) === undefined) return;
      const field = path.flatMap((step) => (isPair(step) && isScalar(step.key) ? [String(step.key.value)] : []));
      throw new Error(
        `line ${lines.linePos(range?.[0] ?? 0).line}: '${field.join('.')}' is ${describeAmbiguousNumber(source)}`,
      );
    },
  });
}
