/**
 * Relabels targets and samples as Prometheus does.
 * Source: Prometheus 3, model/relabel.
 */
import { md5 } from '@noble/hashes/legacy.js';
import { compileRegexp, type Regexp } from '#src/base/re2.ts';
import type { Relabeling } from '#src/telemetry/scrape/target.ts';

type Labels = Record<string, string>;
type Step = (labels: Labels) => Labels | undefined;

/** Returns the new labels, or undefined when the rules drop them. It may throw RegexpError for texts that are too long. */
export type Relabel = (labels: Labels) => Labels | undefined;

/** Compiles the rules. @throws RegexpError for an invalid pattern */
export function compileRelabelings(rules: readonly Relabeling[]): Relabel {
  const steps = rules.map((rule) => stepOf(rule));
  return (labels) => {
    let now: Labels | undefined = labels;
    for (const step of steps) {
      now = step(now);
      if (now === undefined) return undefined;
    }
    return now;
  };
}

function stepOf(rule: Relabeling): Step {
  const { action, separator, targetLabel, replacement, modulus } = rule;
  // The expression is first compiled on its own. Inside the anchoring parentheses, an unbalanced parenthesis would go
  // unnoticed.
  compileRegexp(rule.regex);
  const regexp = compileRegexp(`^(?s:${rule.regex})$`);
  const sourceOf = (labels: Labels): string => rule.sourceLabels.map((name) => labels[name] ?? '').join(separator);
  const set = (labels: Labels, name: string, value: string): Labels => {
    const { [name]: _old, ...others } = labels;
    return value === '' ? others : { ...others, [name]: value };
  };
  switch (action.toLowerCase()) {
    case 'keep':
      return (labels) => (regexp.test(sourceOf(labels)) ? labels : undefined);
    case 'drop':
      return (labels) => (regexp.test(sourceOf(labels)) ? undefined : labels);
    case 'keepequal':
      return (labels) => (sourceOf(labels) === (labels[targetLabel] ?? '') ? labels : undefined);
    case 'dropequal':
      return (labels) => (sourceOf(labels) === (labels[targetLabel] ?? '') ? undefined : labels);
    case 'lowercase':
      return (labels) => set(labels, targetLabel, sourceOf(labels).toLowerCase());
    case 'uppercase':
      return (labels) => set(labels, targetLabel, sourceOf(labels).toUpperCase());
    case 'hashmod':
      return (labels) => set(labels, targetLabel, shardOf(sourceOf(labels), modulus));
    case 'labelmap':
      return (labels) => mapped(labels, regexp, replacement);
    case 'labeldrop':
      return (labels) => Object.fromEntries(Object.entries(labels).filter(([name]) => !regexp.test(name)));
    case 'labelkeep':
      return (labels) => Object.fromEntries(Object.entries(labels).filter(([name]) => regexp.test(name)));
    default:
      return (labels) => {
        const groups = regexp.groups(sourceOf(labels));
        if (groups === undefined) return labels;
        return set(labels, filled(targetLabel, groups), filled(replacement, groups));
      };
  }
}

function mapped(labels: Labels, regexp: Regexp, replacement: string): Labels {
  const result = { ...labels };
  for (const [name, value] of Object.entries(labels)) {
    const groups = regexp.groups(name);
    if (groups !== undefined) result[filled(replacement, groups)] = value;
  }
  return result;
}

/** Substitutes capture groups. As in Go, `$1x` refers to a group named 1x, which does not exist. */
function filled(template: string, groups: readonly string[]): string {
  return template.replaceAll(/\$(?:(\$)|\{(\w+)\}|(\w+))/g, (_, dollar?: string, braced?: string, plain?: string) => {
    const name = braced ?? plain ?? '';
    return dollar ?? (/^\d+$/.test(name) ? (groups[Number(name)] ?? '') : '');
  });
}

/** Returns the last 8 bytes of the hash as a number, modulo `modulus`. */
const shardOf = (text: string, modulus: number): string =>
  String(new DataView(md5(new TextEncoder().encode(text)).buffer).getBigUint64(8) % BigInt(modulus));
