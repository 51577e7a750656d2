/** Reads the `match` of an IngressRoute, such as ``Host(`a.example`) && PathPrefix(`/admin`)``. Pure. */
import type { OldPath } from './old-routes.ts';

/** One alternative of a rule. */
export interface TraefikRuleTerm {
  host?: string;
  path?: OldPath;
  /** Set if it has matchers that an Ingress cannot express. Host and path then cover more than the rule does. */
  isConditional?: true;
}

const TOKEN = /\s*(?:(&&|\|\||[!(),])|(\w+)|`([^`]*)`|"((?:\\.|[^"\\])*)")/gy;
const TERMS_MAX = 256;
const TOKENS_MAX = 2000;
const ANYTHING: readonly TraefikRuleTerm[] = [{ isConditional: true }];

/** Returns the alternatives of a rule. One that cannot be read, or has too many, may match anything. */
export function parseTraefikRule(rule: string): readonly TraefikRuleTerm[] {
  const found = [...rule.trim().matchAll(TOKEN)];
  if (found.length > TOKENS_MAX || found.map(([text]) => text).join('') !== rule.trim()) return ANYTHING;
  const tokens = found.map(([, mark, word, raw, quoted]) => ({ mark, word, text: raw ?? quoted }));
  let at = 0;
  let isBroken = false;
  const take = (mark: string): boolean => tokens[at]?.mark === mark && ++at > 0;
  const bounded = (terms: readonly TraefikRuleTerm[]): readonly TraefikRuleTerm[] =>
    terms.length > TERMS_MAX ? ANYTHING : terms;

  function either(): readonly TraefikRuleTerm[] {
    let terms = both();
    while (take('||')) terms = bounded([...terms, ...both()]);
    return terms;
  }

  function both(): readonly TraefikRuleTerm[] {
    let terms = single();
    while (take('&&')) {
      const others = single();
      terms = bounded(terms.flatMap((one) => others.map((other) => intersect(one, other))));
    }
    return terms;
  }

  function single(): readonly TraefikRuleTerm[] {
    if (take('!')) {
      single();
      return ANYTHING;
    }
    if (take('(')) {
      const terms = either();
      if (!take(')')) isBroken = true;
      return terms;
    }
    const name = tokens[at++]?.word;
    const values: string[] = [];
    if (name === undefined || !take('(')) isBroken = true;
    do values.push(tokens[at++]?.text ?? '');
    while (take(','));
    if (!take(')')) isBroken = true;
    return values.map((value) => termOf(name ?? '', value));
  }

  const terms = either();
  return isBroken || at !== tokens.length ? ANYTHING : terms;
}

const MATCHERS_OF_SYNTAX = {
  v2: [
    'Host',
    'HostHeader',
    'HostRegexp',
    'ClientIP',
    'Path',
    'PathPrefix',
    'Method',
    'Headers',
    'HeadersRegexp',
    'Query',
  ],
  v3: [
    'Host',
    'HostRegexp',
    'ClientIP',
    'Path',
    'PathPrefix',
    'PathRegexp',
    'Method',
    'Header',
    'HeaderRegexp',
    'Query',
    'QueryRegexp',
  ],
};

/** Returns why Traefik makes no router of a rule. What else it refuses is conditional here, and so never the same. */
export function whyTraefikRefusesRule(rule: string, syntax: keyof typeof MATCHERS_OF_SYNTAX): string | undefined {
  const known = MATCHERS_OF_SYNTAX[syntax].flatMap((one) => [
    one,
    one.toLowerCase(),
    one.toUpperCase(),
    one.charAt(0) + one.slice(1).toLowerCase(),
  ]);
  let matcher = '';
  for (const [, mark, word] of rule.trim().matchAll(TOKEN)) {
    if (word !== undefined && !known.includes(word)) return `the syntax ${syntax} has no ${word}`;
    matcher = word ?? matcher;
    if (mark === ',' && syntax === 'v3' && !/^(?:header|query)/i.test(matcher))
      return `${matcher} takes one value in the syntax v3`;
  }
  return undefined;
}

function termOf(matcher: string, value: string): TraefikRuleTerm {
  const name = matcher.toLowerCase();
  if (name === 'host' && /^[a-z0-9.-]+$/i.test(value)) return { host: value.toLowerCase() };
  if ((name !== 'path' && name !== 'pathprefix') || !value.startsWith('/')) return { isConditional: true };
  // Traefik 2 has patterns in braces.
  const [literal = ''] = value.split('{');
  if (literal !== value) return { path: { type: 'text', value: literal }, isConditional: true };
  return { path: { type: name === 'path' ? 'exact' : 'text', value } };
}

function intersect(one: TraefikRuleTerm, other: TraefikRuleTerm): TraefikRuleTerm {
  const isDoubled = (one.host && other.host) !== undefined || (one.path && other.path) !== undefined;
  return { ...other, ...one, ...(isDoubled && { isConditional: true }) };
}
