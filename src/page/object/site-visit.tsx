/** The cluster's last visit to a site, as the overview and the site's page show it. */
import type { JSX } from 'preact';
import type { SiteVisit } from '#src/dashboard/answers.ts';
import { StatusBadge, type StatusTone } from '../parts/state.tsx';
import { LiveAge } from '../parts/time.tsx';

const BADGES: Readonly<Record<SiteVisit['verdict'], { state: string; tone: StatusTone }>> = {
  page: { state: 'Works', tone: 'good' },
  answer: { state: 'Answers', tone: 'good' },
  guarded: { state: 'Protected', tone: 'calm' },
  failed: { state: 'Visit failed', tone: 'bad' },
  skipped: { state: 'Not visited', tone: 'calm' },
};

/** With `isShort`, the visit's result is only in the tooltip. */
export function LastVisit({ visit, isShort = false }: { visit: SiteVisit; isShort?: boolean }): JSX.Element {
  const { verdict, atMs, text, deadAddresses } = visit;
  const badge =
    deadAddresses === undefined || verdict === 'failed'
      ? BADGES[verdict]
      : ({ state: `Down at ${deadAddresses.join(', ')}`, tone: 'bad' } as const);
  return (
    <span title={isShort ? text : undefined}>
      <StatusBadge {...badge} />{' '}
      <span class="soft">
        {verdict !== 'skipped' && (
          <>
            <LiveAge since={atMs} /> ago{!isShort && ': '}
          </>
        )}
        {!isShort && text}
      </span>
    </span>
  );
}
