/** Semantic versions and their ranges. Source: Masterminds/semver 3. */
import { GoTemplateError } from '#src/base/go-template/values.ts';
import { failUnsupportedHelmFeature } from './arguments.ts';

interface Version {
  major: number;
  minor: number;
  patch: number;
  pre: string;
}

const VERSION = /^v?(\d+)(?:\.(\d+))?(?:\.(\d+))?(?:-([\dA-Za-z-]+(?:\.[\dA-Za-z-]+)*))?(?:\+[\dA-Za-z.-]+)?$/;

export function parseChartSemver(text: string): Version {
  const [, major, minor = '0', patch = '0', pre = ''] = VERSION.exec(text) ?? [];
  if (major === undefined) throw new GoTemplateError(`'${text}' is not a semantic version`);
  return { major: Number(major), minor: Number(minor), patch: Number(patch), pre };
}

/** Compares versions; the result is negative if `a` is older. A pre-release is older than its release. */
function byAge(a: Version, b: Version): number {
  const numbers = a.major - b.major || a.minor - b.minor || a.patch - b.patch;
  if (numbers !== 0 || a.pre === b.pre) return numbers;
  if (a.pre === '' || b.pre === '') return a.pre === '' ? 1 : -1;
  const x = a.pre.split('.');
  const y = b.pre.split('.');
  for (const [at, part] of x.entries()) {
    const other = y[at];
    if (other === undefined) return 1;
    if (part === other) continue;
    const one = /^\d+$/.test(part);
    const two = /^\d+$/.test(other);
    return one && two ? Number(part) - Number(other) : one === two ? (part < other ? -1 : 1) : one ? -1 : 1;
  }
  return -1;
}

const RANGE = /([<>=!~^]*)\s*v?(\d+|[xX*])(?:\.(\d+|[xX*]))?(?:\.(\d+|[xX*]))?(?:-([\w.-]+))?(?:\+[\w.-]+)?/g;

/**
 * Whether a version satisfies a range. Alternatives are separated by `||`, and all constraints of one alternative must
 * match.
 */
export function satisfiesSemverRange(range: string, text: string): boolean {
  const version = parseChartSemver(text);
  return range.split('||').some((all) => {
    const parts = [...all.replaceAll(/(\S+)\s+-\s+(\S+)/g, '>=$1 <=$2').matchAll(RANGE)];
    if (parts.length === 0 || !/^[\s,]*$/.test(all.replaceAll(' - ', ' ').replaceAll(RANGE, '')))
      failUnsupportedHelmFeature(`the range '${range}'`);
    // A pre-release matches only a range that itself names a pre-release.
    const isExcluded = version.pre !== '' && parts.every((part) => part[5] === undefined);
    if (isExcluded && parts.some(([, sign]) => sign === '!='))
      failUnsupportedHelmFeature(`the range '${range}' for a pre-release`);
    return parts.map((part) => fits(version, part)).every(Boolean) && !isExcluded;
  });
}

function fits(version: Version, [, sign = '', ...given]: readonly (string | undefined)[]): boolean {
  const numbers = given.slice(0, 3).map((one) => (one === undefined || /[xX*]/.test(one) ? undefined : Number(one)));
  const [major = 0, minor = 0, patch = 0] = numbers;
  const pre = given[3] ?? '';
  const from = { major, minor, patch, pre };
  /**
   * The lowest version above all versions that share this version's numbers up to position `kept` (0 is the major
   * number).
   */
  const after = (kept: number): Version => ({
    major: kept === 0 ? major + 1 : major,
    minor: kept === 1 ? minor + 1 : kept === 0 ? 0 : minor,
    patch: kept === 2 ? patch + 1 : 0,
    pre: '0',
  });
  const known = numbers.includes(undefined) ? numbers.indexOf(undefined) : 3;
  const order = byAge(version, from);
  const isOdd =
    (known === 0 && !['', '=', '>='].includes(sign)) || (sign === '!=' && known < 3 && version.pre + pre !== '');
  if (
    isOdd ||
    (sign.startsWith('~') && major + minor + patch === 0) ||
    numbers.slice(known).some((one) => one !== undefined)
  )
    failUnsupportedHelmFeature('this version range');
  const isBelow = (end: Version): boolean => byAge(version, end) < 0;
  const isAlike = known === 0 || (known === 3 ? order === 0 : order >= 0 && isBelow(after(known - 1)));
  switch (sign) {
    case '':
    case '=':
      return isAlike;
    case '!=':
      return !isAlike;
    case '>':
      return known === 3 ? order > 0 : known > 0 && !isBelow(after(known - 1));
    case '>=':
    case '=>':
      return order >= 0;
    case '<':
      return order < 0;
    case '<=':
    case '=<':
      return known === 3 ? order <= 0 : known === 0 || isBelow(after(known - 1));
    case '~':
    case '~>':
      return known === 0 || (order >= 0 && isBelow(after(Math.min(known - 1, 1))));
    case '^': {
      const first = known === 0 ? 0 : [major, minor, patch].slice(0, known).findIndex((one) => one > 0);
      return known === 0 || (order >= 0 && isBelow(after(first < 0 ? known - 1 : first)));
    }
    default:
      throw new GoTemplateError(`'${sign}' is not a version operator`);
  }
}
