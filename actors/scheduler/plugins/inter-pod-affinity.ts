/**
 * Places a Pod near other Pods or away from them, according to its own affinity terms and those of Pods that are
 * already placed.
 */
import { NODE_SCORE_MAX, type SchedulerPlugin } from '../framework.ts';
import type { NodeInfo } from '../node-info.ts';
import type { PodInfo } from '../pod-info.ts';
import type { PodSelection } from '../selection.ts';
import type { SchedulerSnapshot } from '../snapshot.ts';

const NOT_NEAR = { reasons: ["node(s) didn't match pod affinity rules"], unresolvable: true };
const NOT_APART = { reasons: ["node(s) didn't match pod anti-affinity rules"], unresolvable: false };
const KEPT_AWAY = { reasons: ["node(s) didn't satisfy existing pods anti-affinity rules"], unresolvable: false };

export const interPodAffinityPlugin: SchedulerPlugin = {
  name: 'InterPodAffinity',
  filter(pod, snapshot) {
    const repelling = snapshot.repelling(pod);
    if (repelling.length === 0 && pod.affinityTerms.length === 0 && pod.antiAffinityTerms.length === 0)
      return undefined;
    const countsOf = (terms: PodInfo['affinityTerms']) =>
      terms.map((term) => ({ term, counts: snapshot.counts({ selection: term, topologyKey: term.topologyKey }) }));
    const affinity = countsOf(pod.affinityTerms);
    const antiAffinity = countsOf(pod.antiAffinityTerms);
    const isOfItsGroup = pod.affinityTerms.every((term) => term.selects(pod, snapshot.namespaceLabels));
    // The counts of the Pods that share this Pod's affinity group, meaning that they match all its affinity terms.
    const group =
      isOfItsGroup && affinity.length > 1
        ? affinity.map(({ term: { topologyKey } }) =>
            snapshot.counts({ selection: allOf(pod.affinityTerms), topologyKey }),
          )
        : affinity.map(({ counts }) => counts);
    const isNear = (node: NodeInfo): boolean => {
      let all = true;
      for (const { term, counts } of affinity) {
        const domain = node.domain(term.topologyKey);
        if (domain === undefined) return false;
        if (counts.in(domain) === 0) all = false;
      }
      // The first Pod of a group with affinity to itself may go to any node that has the topology labels.
      return all || (isOfItsGroup && group.every(({ total }) => total === 0));
    };
    return {
      refuse(node) {
        if (affinity.length > 0 && !isNear(node)) return NOT_NEAR;
        for (const { term, counts } of antiAffinity) {
          const domain = node.domain(term.topologyKey);
          if (domain !== undefined && counts.in(domain) > 0) return NOT_APART;
        }
        for (const { term, holders } of repelling) {
          const domain = node.domain(term.topologyKey);
          if (domain !== undefined && holders.has(domain)) return KEPT_AWAY;
        }
        return undefined;
      },
    };
  },
  score(pod, snapshot) {
    const wishes = wishesOf(pod, snapshot);
    if (wishes.length === 0) return undefined;
    return {
      score(node) {
        let sum = 0;
        for (const wish of wishes) {
          const domain = node.domain(wish.topologyKey);
          if (domain !== undefined) sum += wish.weight * wish.podsIn(domain);
        }
        return sum;
      },
      normalize(scores) {
        let least = Infinity;
        let most = -Infinity;
        for (const score of scores) {
          least = Math.min(least, score);
          most = Math.max(most, score);
        }
        const range = most - least;
        for (let i = 0; i < scores.length; i += 1) {
          scores[i] = range > 0 ? Math.floor((NODE_SCORE_MAX * ((scores[i] ?? 0) - least)) / range) : 0;
        }
      },
    };
  },
  mayHelp(pod, change) {
    if (change.type === 'podPlaced') return pod.affinityTerms.length > 0;
    return (
      change.type === 'node' ||
      change.type === 'podGone' ||
      change.type === 'podRelabelled' ||
      change.type === 'namespace'
    );
  },
  remedy: (_pod, reason) =>
    reason === NOT_NEAR.reasons[0]
      ? 'run a Pod that matches its podAffinity on a node that it may use'
      : 'add a node in another domain of the topologyKey, or relax the podAntiAffinity',
};

/** Returns the selection of the Pods that match all terms. */
const allOf = (terms: PodInfo['affinityTerms']): PodSelection => ({
  key: `all ${JSON.stringify(terms.map(({ key }) => key))}`,
  selects: (pod, namespaces) => terms.every((term) => term.selects(pod, namespaces)),
});

interface Wish {
  topologyKey: string;
  weight: number;
  podsIn(domain: string): number;
}

function wishesOf(pod: PodInfo, snapshot: SchedulerSnapshot): Wish[] {
  const own = pod.preferred.map(({ term, weight }): Wish => {
    const counts = snapshot.counts({ selection: term, topologyKey: term.topologyKey });
    return { topologyKey: term.topologyKey, weight, podsIn: (domain) => counts.in(domain) };
  });
  const theirs = snapshot.preferring(pod).map(({ term, weight, holders }): Wish => ({
    topologyKey: term.topologyKey,
    weight,
    podsIn: (domain) => holders.get(domain) ?? 0,
  }));
  return [...own, ...theirs];
}
