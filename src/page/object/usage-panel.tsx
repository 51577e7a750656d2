/** Two small charts: CPU and memory. */
import uPlot from 'uplot';
import type { JSX } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { formatByteSize } from '../parts/amounts.ts';
import { useResourceUsage } from './usage.ts';

const HEIGHT = 76;
const coresText = (cores: number): string => `${cores.toFixed(2)} cores`;

export function UsagePanel({ object }: { object: DashboardKubeObject }): JSX.Element | null {
  const usage = useResourceUsage(object);
  if (usage === undefined || usage.times.length === 0) return null;
  const { times, cores, bytes, hasHistory } = usage;
  const isMeasured = [cores, bytes].some((values) => values.some((value) => value !== null));
  // Without measurements, a message is shown instead of an empty chart.
  if (!isMeasured)
    return (
      <section class="card usage">
        <h2>Usage</h2>
        <p class="soft">Not measured {hasHistory ? 'in the last hour' : 'yet'}.</p>
      </section>
    );
  return (
    <section class="card usage">
      <h2>
        Usage <span class="soft">{hasHistory ? 'last hour' : 'since you opened this page'}</span>
      </h2>
      <Chart title="CPU" times={times} values={cores} text={coresText} />
      <Chart title="Memory" times={times} values={bytes} text={formatByteSize} />
    </section>
  );
}

function Chart(props: {
  title: string;
  times: number[];
  values: (number | null)[];
  text: (value: number) => string;
}): JSX.Element {
  const { title, times, values, text } = props;
  const place = useRef<HTMLDivElement>(null);
  const chart = useRef<uPlot>(undefined);
  const now = values.findLast((value) => value !== null);
  useEffect(() => {
    const box = place.current;
    if (box === null) return undefined;
    const made = new uPlot(
      {
        width: box.clientWidth,
        height: HEIGHT,
        legend: { show: false },
        cursor: { show: false },
        scales: { y: { range: (_chart, _min, max) => [0, Math.max(max * 1.15, Number.MIN_VALUE)] } },
        axes: [{ show: false }, { show: false }],
        // The color is read on every draw, because users switch between light and dark themes.
        series: [
          {},
          {
            stroke: () => getComputedStyle(box).color,
            fill: () => getComputedStyle(box).borderTopColor,
            width: 1.5,
            points: { show: false },
          },
        ],
      },
      [times, values],
      box,
    );
    chart.current = made;
    const observer = new ResizeObserver(() => made.setSize({ width: box.clientWidth, height: HEIGHT }));
    observer.observe(box);
    const redraw = (): void => made.redraw(false);
    const looks = new MutationObserver(redraw);
    looks.observe(document.documentElement, { attributeFilter: ['data-look'] });
    const scheme = matchMedia('(prefers-color-scheme: dark)');
    scheme.addEventListener('change', redraw);
    return () => {
      observer.disconnect();
      looks.disconnect();
      scheme.removeEventListener('change', redraw);
      made.destroy();
    };
  }, []);
  useEffect(() => chart.current?.setData([times, values]), [times, values]);
  return (
    <figure>
      <figcaption>
        {title} <b>{now === undefined || now === null ? 'not measured' : text(now)}</b>
      </figcaption>
      <div ref={place} class="plot" aria-hidden="true" />
    </figure>
  );
}
