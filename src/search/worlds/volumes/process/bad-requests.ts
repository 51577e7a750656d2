/**
 * Requests that must be rejected and must change nothing: from confused callers, and from an agent that exceeds its
 * permissions.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import type { CsiRequest } from '#src/volumes/process/mounts/csi-calls.ts';
import { VolumeLinks } from '#src/volumes/process/links/links.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { VolumeClusterRequest } from '#src/volumes/records/messages.ts';
import { VOLUME_REGION_BYTES } from '#src/volumes/replication/messages.ts';
import { requestSimVolumeCopyChange, takeSimClaimSnapshot } from './actions.ts';
import type { SimVolumeClaim, VolumeProcessSim } from './claim.ts';
import { SimProcessIncarnation } from './network.ts';

export async function expectRejection(
  sim: VolumeProcessSim,
  what: string,
  code: string,
  work: Promise<unknown>,
): Promise<void> {
  const outcome = await work.then(
    () => 'success',
    (error: unknown) => (isKontikiError(error) ? error.code : errorMessageOf(error)),
  );
  sim.expectEqual(`the outcome of ${what}`, outcome, code);
}

/** Sends all the invalid requests. The claim's Pod must be running on n1. */
export async function checkBadVolumeRequests(sim: VolumeProcessSim, claim: SimVolumeClaim): Promise<void> {
  await badCalls(sim, claim);
  await badChanges(sim, claim);
  if (sim.setup.agents > 0) await exceedRights(sim, claim, sim.nodes.at(-1)!.name);
}

async function badCalls(sim: VolumeProcessSim, { id: volumeId, capability }: SimVolumeClaim): Promise<void> {
  const mount = (fsType: string, mode = 1, mountFlags: string[] = []): Partial<CsiRequest> => ({
    volumeCapabilities: [{ block: null, mount: { fsType, mountFlags }, accessMode: { mode } }],
  });
  const size = (requiredBytes: number, limitBytes = 0): Partial<CsiRequest> => ({
    capacityRange: { requiredBytes, limitBytes },
  });
  const from = (id: string, snapshotId?: string): Partial<CsiRequest> => ({
    volumeContentSource: snapshotId
      ? { snapshot: { snapshotId }, volume: null }
      : { snapshot: null, volume: { volumeId: id } },
  });
  const creations: [string, Partial<CsiRequest>][] = [
    ...['0', '4', '1.5'].map((copies): [string, Partial<CsiRequest>] => [
      'VOLUME_ARGUMENT',
      { parameters: { copies } },
    ]),
    ['VOLUME_ARGUMENT', { parameters: { replicas: '2' } }],
    ['VOLUME_ARGUMENT', mount('vfat')],
    ['VOLUME_ARGUMENT', mount('xfs')],
    ['VOLUME_ARGUMENT', { ...mount('xfs', 5), ...size(512 * VOLUME_REGION_BYTES) }],
    ['VOLUME_ARGUMENT', mount('ext4', 5, ['discard'])],
    ['VOLUME_ARGUMENT', { volumeCapabilities: [{ block: {}, mount: null, accessMode: { mode: 5 } }] }],
    ['VOLUME_ARGUMENT', size(1, VOLUME_REGION_BYTES)],
    ['VOLUME_ARGUMENT', { ...from(volumeId), ...size(1) }],
    ['VOLUME_UNKNOWN', from('missing')],
    ['VOLUME_UNKNOWN', from(volumeId, `${volumeId}@missing`)],
    ['VOLUME_REFUSED', size(2 ** 40)],
    ['VOLUME_TOO_LARGE', size(2 ** 43)],
    ['VOLUME_REFUSED', { name: 'a/b' }],
  ];
  for (const [code, request] of creations) {
    const call = sim
      .server()
      .call('Controller/CreateVolume', { name: 'bad', ...size(VOLUME_REGION_BYTES), ...request });
    await expectRejection(sim, `CreateVolume ${JSON.stringify(request)}`, code, call);
  }
  const paths = { stagingTargetPath: '/staging/bad', targetPath: '/pods/bad', volumeCapability: capability };
  const calls: [string, string, Partial<CsiRequest>][] = [
    ['VOLUME_REFUSED', 'Controller/ControllerExpandVolume', { volumeId, ...size(2 ** 40) }],
    ['VOLUME_TOO_LARGE', 'Controller/ControllerExpandVolume', { volumeId, ...size(20 * 2 ** 40) }],
    ['VOLUME_IN_USE', 'Controller/ControllerPublishVolume', { volumeId, nodeId: 'n2' }],
    ['VOLUME_IN_USE', 'Node/NodeStageVolume', { volumeId, ...paths }],
    ['VOLUME_UNSTAGED', 'Node/NodePublishVolume', { volumeId, ...paths }],
    ['VOLUME_UNKNOWN', 'Node/NodeStageVolume', { volumeId: 'missing', ...paths }],
    ['VOLUME_ARGUMENT', 'Controller/CreateSnapshot', { sourceVolumeId: volumeId, parameters: { fast: 'yes' } }],
    ['VOLUME_UNKNOWN', 'Controller/CreateSnapshot', { sourceVolumeId: 'missing', name: 'bad' }],
    // These calls are repeated or late, and must still succeed.
    ['success', 'Controller/ControllerUnpublishVolume', { volumeId, nodeId: 'n2' }],
    ['success', 'Controller/ControllerUnpublishVolume', { volumeId: 'missing', nodeId: 'n2' }],
    ['success', 'Controller/DeleteVolume', { volumeId: 'missing' }],
    ['success', 'Controller/DeleteSnapshot', { snapshotId: 'missing@missing' }],
    ['success', 'Controller/DeleteSnapshot', { snapshotId: `${volumeId}@missing` }],
  ];
  for (const [code, name, request] of calls) await expectRejection(sim, name, code, sim.node('n2').call(name, request));
  async function* nothing(): AsyncGenerator<never> {}
  const unknown = sim.server().inNode(({ port }) => port.exchange({ unknown: true }).next());
  await expectRejection(sim, 'a request of a later release', 'VOLUME_QUESTION', unknown);
  const { bytes } = sim.record(volumeId)!;
  const fill = sim.server().inNode(({ content }) => content.fill({ id: volumeId, bytes, copies: 1 }, nothing()));
  await expectRejection(sim, 'filling a volume that is in use', 'VOLUME_FILLED', fill);
  const read = sim.server().inNode(({ content }) => Array.fromAsync(content.read({ volume: volumeId, name: 'none' })));
  await expectRejection(sim, 'reading a snapshot that does not exist', 'VOLUME_CUT', read);
}

type Change = (record: VolumeRecord) => Partial<VolumeRecord>;

function changeOf(sim: VolumeProcessSim, id: string, change: Change): VolumeClusterRequest {
  const record = sim.record(id)!;
  return { change: { id, revision: record.revision!, to: { ...record, ...change(record) } } };
}

async function badChanges(sim: VolumeProcessSim, { id }: SimVolumeClaim): Promise<void> {
  const changes: Change[] = [
    () => ({ id: 'other' }),
    ({ wanted }) => ({ wanted: wanted + 1 }),
    () => ({ shared: true }),
    () => ({ isFound: false }),
    ({ bytes }) => ({ bytes: bytes - 1 }),
    ({ bytes }) => ({ bytes: bytes + 0.5 }),
    ({ generation }) => ({ generation: generation - 1 }),
    ({ generation }) => ({ generation: generation + 2 }),
    ({ generation }) => ({ generation: generation + 1, writer: 'n2' }),
    () => ({ formatted: false }),
    ({ copies }) => ({ copies: [...copies, { node: 'n9', state: 'whole' }] }),
    ({ copies }) => ({ copies: copies.map((copy) => ({ ...copy, from: 'other' })) }),
    ({ copies }) => ({ copies: copies.map((copy) => ({ ...copy, state: 'behind' })) }),
  ];
  for (const change of changes) {
    const what = `the change ${JSON.stringify(change(sim.record(id)!))}`;
    await expectRejection(sim, what, 'VOLUME_CHANGE', sim.controller.answer('n1', changeOf(sim, id, change)));
  }
  const to = sim.record(id)!;
  const stale = sim.controller.answer('n1', { change: { id, revision: to.revision! - 1, to } });
  await expectRejection(sim, 'a change of an older record', 'VOLUME_CHANGED', stale);
  for (const wrong of [{ bytes: 0 }, { bytes: 0.5 }, { copies: 0 }, { copies: 4 }, { copies: 1.5 }]) {
    const create = { id: 'bad', bytes: VOLUME_REGION_BYTES, copies: 1, ...wrong };
    await expectRejection(
      sim,
      `creating ${JSON.stringify(create)}`,
      'VOLUME_CHANGE',
      sim.controller.answer('n1', { create }),
    );
  }
}

async function exceedRights(sim: VolumeProcessSim, claim: SimVolumeClaim, agent: string): Promise<void> {
  const { id } = claim;
  const questions: (() => VolumeClusterRequest)[] = [
    () => ({ create: { id: 'bad', bytes: VOLUME_REGION_BYTES, copies: 1 } }),
    () => ({ remove: id }),
    () => ({ remove: 'unclaimed' }),
    () => changeOf(sim, id, () => ({ isDeleted: true })),
    () => changeOf(sim, id, () => ({ snapshots: [] })),
    () => changeOf(sim, id, ({ generation }) => ({ generation: generation + 1, writer: agent })),
  ];
  for (const question of questions)
    await expectRejection(sim, `an agent's request`, 'VOLUME_RIGHTS', sim.controller.answer(agent, question()));
  await requestSimVolumeCopyChange(sim, claim, { remove: agent });
  await sim.sleep(1500);
  const { copies, generation } = sim.record(id)!;
  if (copies.some(({ node }) => node === agent)) return;
  await takeSimClaimSnapshot(sim, claim, false);
  const { node } = copies[0]!;
  const life = new SimProcessIncarnation(agent, sim.world.clock());
  const answers: string[] = [];
  const ignore = (): void => undefined;
  const links = new VolumeLinks(
    { clock: life.clock, network: sim.network.portFor(life) },
    {
      received: ignore,
      answered: (_node, _id, { type }) => void answers.push(type),
      opened: () => links.send(node, id, { type: 'hello', generation, session: 2 ** 50 }),
      contentHandlerFor: () => async function* () {},
      lost: ignore,
      left: ignore,
      asked: ignore,
      filesAnswered: ignore,
      log: ignore,
    },
  );
  await links.listen({ ca: '', cert: agent, key: '' }, 0);
  links.addresses = { [node]: sim.records.local().places.get(node)!.address! };
  links.wanted = [{ node, volume: id }];
  await sim.sleep(1000);
  sim.expectEqual('the answers to an agent that opens the volume of another node', answers, ['refused']);
  const of = { volume: id, name: [...claim.snapshots.keys()].at(-1) };
  const reads = [{ read: of }, { read: of, into: id }, { readRegion: { ...of, region: 0 } }];
  for (const asked of [...reads, { make: of }, { look: of }, { fill: of }])
    await expectRejection(
      sim,
      `an agent's ${JSON.stringify(asked)}`,
      'VOLUME_RIGHTS',
      links.askContent(node, asked).next(),
    );
  life.end();
}
