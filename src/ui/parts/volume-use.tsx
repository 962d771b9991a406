/** A pod's volumes: where each comes from, where containers see it, and how full it is. */
import type { JSX } from 'preact';
import type { Stored } from '../../api/object.js';
import type { Pod } from '../../api/types/core-v1.js';
import { bytesText } from '../../base/bytes-text.js';
import { volumesOf } from '../model/volumes.js';
import { placeOf } from '../places.js';
import { Dim, Link, Meter } from './small.js';
import { useFullness } from './use-nodes.js';

export function VolumeUse({ pod }: { readonly pod: Stored<Pod> }): JSX.Element | null {
  const { namespace } = pod.metadata;
  const volumes = volumesOf(pod);
  const claimed = volumes.some(({ source }) => source?.kind === 'PersistentVolumeClaim');
  const node = pod.spec?.nodeName ?? '';
  const fullness = useFullness(claimed && node ? [node] : []).get(node);
  if (volumes.length === 0) return null;
  return (
    <section class="card">
      <h2>Volumes</h2>
      <ul class="volumes">
        {volumes.map(({ name, text, source, paths }) => {
          const full =
            source?.kind === 'PersistentVolumeClaim' ? fullness?.get(`${namespace}/${source.name}`) : undefined;
          return (
            <li key={name}>
              <code>{paths.join(', ') || name}</code>
              <span>
                <Dim>{text}</Dim>{' '}
                {source ? <Link to={placeOf({ ...source, namespace })}>{source.name}</Link> : undefined}
              </span>
              {full ? (
                <span>
                  <Meter part={full.usedBytes} of={full.capacityBytes} /> {bytesText(full.usedBytes)}{' '}
                  <Dim>of {bytesText(full.capacityBytes)}</Dim>
                </span>
              ) : undefined}
            </li>
          );
        })}
      </ul>
    </section>
  );
}
