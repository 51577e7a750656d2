/** A deleted VolumeAttributesClass keeps its finalizer until no claim and no volume names it. */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { createKeyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';
import type { KubeObject } from '#src/api/object.ts';
import { PERSISTENT_VOLUMES, VOLUME_ATTRIBUTES_CLASSES, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { ATTRIBUTES_CLASS_FINALIZER } from '#src/api/volume-binding.ts';

/** A PersistentVolumeClaim or PersistentVolume, either of which may name a VolumeAttributesClass. */
interface User extends KubeObject {
  spec?: { volumeAttributesClassName?: string };
  status?: {
    currentVolumeAttributesClassName?: string;
    modifyVolumeStatus?: { targetVolumeAttributesClassName?: string };
  };
}

const classesOf = ({ spec, status }: User): (string | undefined)[] => [
  spec?.volumeAttributesClassName,
  status?.currentVolumeAttributesClassName,
  status?.modifyVolumeStatus?.targetVolumeAttributesClassName,
];

export function createAttributesClassProtector(context: ControllerContext): ControlLoop {
  const classes = context.informers.metadata(VOLUME_ATTRIBUTES_CLASSES);
  const users = [VOLUME_CLAIMS, PERSISTENT_VOLUMES].map((resource) => context.informers.whole<User>(resource));
  const deleted = (): string[] =>
    (classes?.list() ?? []).flatMap(({ metadata }) => (metadata?.deletionTimestamp ? [metadata.name ?? ''] : []));
  const loop = createKeyedLoop(context, {
    name: 'attributes-classes',
    keys: deleted,
    async handle(name, term) {
      const { finalizers = [], deletionTimestamp, resourceVersion } = classes?.get(undefined, name)?.metadata ?? {};
      if (deletionTimestamp === undefined || !finalizers.includes(ATTRIBUTES_CLASS_FINALIZER)) return;
      await Promise.all(users.map((informer) => informer.caughtUp()));
      if (users.some((informer) => informer.list().some((user) => classesOf(user).includes(name)))) return;
      const body = {
        metadata: { resourceVersion, finalizers: finalizers.filter((one) => one !== ATTRIBUTES_CLASS_FINALIZER) },
      };
      await context.write(term, {
        verb: 'patch',
        resource: VOLUME_ATTRIBUTES_CLASSES,
        name,
        patch: { type: 'merge', body },
      });
    },
  });
  for (const informer of [classes, ...users]) informer?.onChange(() => deleted().forEach((name) => loop.enqueue(name)));
  return loop;
}
