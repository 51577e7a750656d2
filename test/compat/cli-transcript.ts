/**
 * Command line transcripts, which list the commands to run and their expected output. The format, by example:
 *
 *   # a comment
 *   $ kubectl create configmap one --from-literal=a=b
 *   configmap/one created
 *
 *   $ kubectl get cm nope
 *   ! Error from server (NotFound): configmaps "nope" not found
 *   ? 1
 *
 *   @ 30 kubectl get deploy web --no-headers
 *   web   1/1   1   1   <age>
 *
 * `$` runs a command once, and `@ SECONDS` repeats it until the output matches. The following lines are standard
 * output, lines with `!` are standard error, and `? N` is the exit code (default 0). `$ >=1.31 kubectl …` and a line
 * `[>=1.31] text` apply only to those kubectl releases (`<1.31` works too). `$ long kubectl …` runs only in long runs,
 * because kubectl handles it locally or another line or server test covers it. `$ newest kubectl …` skips older
 * kubectls in a short run, because they send the same request or the response was already checked. A command that ends
 * in `<<EOF` gets the lines up to `EOF` as its standard input. Placeholders are <age>, <ip>, <hash>, <uid>, <number>,
 * <time> and <any> (within a line), and a line `...` matches any number of lines. Two or more spaces match two or more
 * spaces. A `#` line is a comment where no output is expected: at the start, or after a blank line.
 */
export interface Step {
  line: number;
  /** The command's arguments, without the leading `kubectl`. */
  args: string[];
  stdin: string | undefined;
  /** How long the command is retried. 0 means that it runs once. */
  withinMs: number;
  stdout: string[];
  stderr: string[];
  code: number;
}

export interface Seen {
  code: number;
  stdout: string;
  stderr: string;
}

const PLACEHOLDERS: Record<string, string> = {
  age: String.raw`(?:\d+[dhms])+|<unknown>`,
  ip: String.raw`\d+\.\d+\.\d+\.\d+`,
  hash: '[a-z0-9]+',
  uid: '[0-9a-f-]{36}',
  number: String.raw`\d+`,
  time: String.raw`\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?Z`,
  any: '.*',
};

interface Player {
  minor: number;
  isNewest: boolean;
  isLong: boolean;
}

/** Parses the steps that apply to one minor version of kubectl. Throws on an invalid line and names it. */
export function parseTranscript(text: string, { minor, isNewest, isLong }: Player): Step[] {
  const steps: Step[] = [];
  const lines = text.split('\n');
  let current: Step | undefined;
  for (let at = 0; at < lines.length; at += 1) {
    const raw = lines[at] ?? '';
    const typed = /^(?:\$|@ (\d+)) (?:(long|newest|[<>]=?1\.\d+) )?kubectl (.*?)( <<EOF)?$/.exec(raw);
    if (typed) {
      const [, seconds, guard, command = '', heredoc] = typed;
      let stdin: string | undefined;
      const line = at + 1;
      if (heredoc !== undefined) {
        const end = lines.indexOf('EOF', at);
        if (end < 0) throw new Error(`line ${line}: no EOF follows`);
        stdin = `${lines.slice(at + 1, end).join('\n')}\n`;
        at = end;
      }
      current = {
        line,
        args: words(command),
        stdin,
        withinMs: Number(seconds ?? 0) * 1000,
        stdout: [],
        stderr: [],
        code: 0,
      };
      const isPlayed =
        guard === undefined ||
        (guard === 'long' ? isLong : guard === 'newest' ? isLong || isNewest : fits(guard, minor));
      if (isPlayed) steps.push(current);
    } else if (raw === '' || (raw.startsWith('#') && isApart(lines, at))) continue;
    else if (current === undefined || raw.startsWith('$') || raw.startsWith('@'))
      throw new Error(`line ${at + 1}: cannot read '${raw}'`);
    else if (raw.startsWith('? ')) current.code = Number(raw.slice(2));
    else {
      const [, guard, text = ''] = /^(?:\[([<>]=?1\.\d+)\] )?(.*)$/.exec(raw) ?? [];
      if (guard !== undefined && !fits(guard, minor)) continue;
      if (text.startsWith('! ')) current.stderr.push(text.slice(2));
      else current.stdout.push(text);
    }
  }
  return steps;
}

function isApart(lines: string[], at: number): boolean {
  const before = lines[at - 1];
  return before === undefined || before === '' || (before.startsWith('#') && isApart(lines, at - 1));
}

/**
 * Describes how the output differs from the step's expectation, or returns undefined if it matches. Standard error is
 * checked only if the step lists any, or if it failed unexpectedly.
 */
export function judge(step: Step, seen: Seen): string | undefined {
  const wrong =
    seen.code !== step.code
      ? `exit code ${seen.code}, not ${step.code}`
      : !linesFit(step.stdout, linesOf(seen.stdout))
        ? 'another standard output'
        : step.stderr.length > 0 && !linesFit(step.stderr, linesOf(seen.stderr))
          ? 'another standard error'
          : undefined;
  if (wrong === undefined) return undefined;
  const expected = [...step.stdout, ...step.stderr.map((line) => `! ${line}`)];
  return [
    `line ${step.line}: kubectl ${step.args.join(' ')}: ${wrong}`,
    'expected:',
    ...expected,
    'seen:',
    seen.stdout + prefixed(seen.stderr),
  ].join('\n');
}

function prefixed(stderr: string): string {
  return linesOf(stderr)
    .map((line) => `! ${line}\n`)
    .join('');
}

/** Splits text into lines and drops blank ones, because a transcript uses them to separate steps. */
function linesOf(text: string): string[] {
  return text.split('\n').filter((line) => line.trim() !== '');
}

function linesFit(expected: string[], seen: string[]): boolean {
  const [first, ...rest] = expected;
  if (first === undefined) return seen.length === 0;
  if (first === '...') return seen.some((_, at) => linesFit(rest, seen.slice(at))) || linesFit(rest, []);
  const [line, ...others] = seen;
  return line !== undefined && patternOf(first).test(line) && linesFit(rest, others);
}

function patternOf(line: string): RegExp {
  const escaped = line.trimEnd().replaceAll(/[.*+?^${}()|[\]\\]/g, String.raw`\$&`);
  const filled = escaped.replaceAll(
    /<(age|ip|hash|uid|number|time|any)>/g,
    (_, name: string) => `(?:${PLACEHOLDERS[name]})`,
  );
  return new RegExp(`^${filled.replaceAll(/ {2,}/g, ' {2,}')}\\s*$`);
}

function fits(guard: string, minor: number): boolean {
  const [, sign = '', bound = ''] = /^([<>]=?)1\.(\d+)$/.exec(guard) ?? [];
  const limit = Number(bound);
  if (sign === '>=') return minor >= limit;
  if (sign === '>') return minor > limit;
  return sign === '<' ? minor < limit : minor <= limit;
}

/** Splits a command into words as a shell would, honoring single and double quotes. */
function words(command: string): string[] {
  return [...command.matchAll(/(?:'[^']*'|"[^"]*"|[^\s'"])+/g)].map(([word]) =>
    word.replaceAll(/'([^']*)'|"([^"]*)"/g, (_, a?: string, b?: string) => a ?? b ?? ''),
  );
}
