/** Sums up metrics in Prometheus' text format that several workers have counted. Pure. */

interface Family {
  /** The lines with its help and type. */
  head: string[];
  series: Map<string, number>;
}

/** Every series of the result is the sum of those with the same name and labels. Gauges of processes that have ended do not count. */
export function summed(texts: readonly string[], { withGauges = true } = {}): string {
  const families = new Map<string, Family>();
  for (const text of texts) {
    let family: Family | undefined;
    for (const line of text.split('\n')) {
      if (line === '') continue;
      const [, what, name = ''] = /^# (HELP|TYPE) (\S+)/.exec(line) ?? [];
      if (what === undefined) {
        const at = line.lastIndexOf(' ');
        const series = line.slice(0, at);
        family?.series.set(series, (family.series.get(series) ?? 0) + Number(line.slice(at + 1)));
        continue;
      }
      family = families.get(name) ?? { head: [], series: new Map() };
      families.set(name, family);
      if (!family.head.includes(line)) family.head.push(line);
    }
  }
  return [...families.values()]
    .filter(({ head }) => withGauges || !head.some((line) => line.endsWith(' gauge')))
    .flatMap(({ head, series }) => [...head, ...[...series].map(([name, value]) => `${name} ${value}`)])
    .map((line) => `${line}\n`)
    .join('');
}
