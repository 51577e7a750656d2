/** Tests what a server can tell of its own link before any ping has been late. */
import test from 'ava';
import { LinkMeter } from '#src/node/leader/link-meter.ts';
import { byHand } from '#test/support/hand-clock.ts';

type Link = (attempt: number) => Promise<object>;

const good: Link = () => Promise.resolve({});
const lossy: Link = (attempt) => (attempt % 5 === 0 ? Promise.reject(new Error('i/o timeout')) : good(attempt));
/** Its probes never end, so a result that waited for them would never come. */
const dead: Link = () => new Promise(() => undefined);

function isOwnLinkFailing(...links: Link[]): Promise<boolean> {
  const attempts = links.map(() => 0);
  const meter = new LinkMeter({
    clock: byHand().clock,
    prober: { probe: ({ port }) => links[port - 1]!((attempts[port - 1]! += 1)) },
  });
  meter.observe(
    links.map((_, at) => ({ name: `n${at}`, address: `192.0.2.1:${at + 1}`, isAgent: false, isHeard: true })),
  );
  return meter.isOwnLinkFailing();
}

test('a link that has just begun to lose packets to all machines is failing', async (t) => {
  t.true(await isOwnLinkFailing(lossy, lossy));
});

test('one good link clears the own link, without a wait for a dead machine', async (t) => {
  t.false(await isOwnLinkFailing(lossy, good));
  t.false(await isOwnLinkFailing(dead, good));
});

test('the loss on a single link is not blamed on its own end', async (t) => {
  t.false(await isOwnLinkFailing(lossy));
});
