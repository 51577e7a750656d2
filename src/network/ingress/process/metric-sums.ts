/** Sums the metrics of several workers, given in Prometheus text format. Pure. */

interface Family {
  /** The HELP and TYPE lines of the metric family. */
  head: string[];
  series: Map<string, number>;
}

/**
 * Sums the series that have the same name and labels. With `withGauges: false` gauges are left out, as is needed for
 * processes that have exited.
 */
export function sumMetricTexts(texts: readonly string[], { withGauges = true } = {}): string {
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
