/** Parses a user-written YAML file with one document: settings, an experiment, a static Pod. */
import { isScalar, LineCounter, parseAllDocuments, parseDocument, type Document } from 'yaml';

export interface YamlDocument {
  document: Document.Parsed;
  lines: LineCounter;
  /** Syntax errors, each with its offset in the text. */
  errors: { offset: number; message: string }[];
}

/** Parses a YAML text with a single document. Empty documents are ignored, so a trailing `---` is allowed. */
export function parseSingleYamlDocument(text: string): YamlDocument {
  const lines = new LineCounter();
  const plain = text.replaceAll(/\r\n?/g, '\n');
  const all = parseAllDocuments(plain, { lineCounter: lines, prettyErrors: false });
  const [document = parseDocument(''), second] = [...all].filter((one) => !isEmpty(one));
  const found = [...all].flatMap((one) => one.errors);
  const errors =
    (found.length > 0 ? strayCharactersIn(plain) : undefined) ??
    found.map(({ pos, code, message }) => ({
      offset: pos[0],
      message: code === 'DUPLICATE_KEY' ? 'this field is given twice; keep one' : firstLine(message),
    }));
  if (second !== undefined)
    errors.push({ offset: second.range[0], message: "a second document begins here; keep one, or remove the '---'" });
  return { document, lines, errors };
}

/**
 * Stray characters that editors or copying from web pages introduce, each with an error message. The YAML parser's own
 * errors for them name a different cause on a different line.
 */
const STRAY: readonly [RegExp, string][] = [
  [/^```/m, 'the line is the fence of a Markdown code block; remove it'],
  [/^ *\t\s*[^\s#]/m, 'the line is indented with a tab; YAML takes only spaces'],
  [/^( *|[^#\n]*?[:-])\u00A0/m, 'the line has a no-break space (U+00A0); replace it with an ordinary space'],
];

function strayCharactersIn(text: string): YamlDocument['errors'] | undefined {
  for (const [pattern, message] of STRAY) {
    const offset = text.search(pattern);
    if (offset >= 0) return [{ offset, message }];
  }
  return undefined;
}

const firstLine = (message: string): string => message.split('\n')[0] ?? message;

const isEmpty = ({ contents }: Document.Parsed): boolean =>
  contents === null || (isScalar(contents) && contents.value === null && contents.source === '');
