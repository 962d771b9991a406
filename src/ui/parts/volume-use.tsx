/** A pod's volumes: where each comes from, where containers see it, and how full it is. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Pod } from '../../api/types/core-v1.js';
import { useApp } from '../app.js';
import { NODES } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { bytesText } from '../model/quantities.js';
import { claimsFullness, volumesOf, type Fullness } from '../model/volumes.js';
import { placeOf } from '../places.js';
import { Dim, Link, Meter } from './small.js';

const EVERY_MS = 30_000;

/** The fullness of the claims in use on a node; nothing where the user may not ask it. */
function useFullness(node: string | undefined, namespace: string): ReadonlyMap<string, Fullness> {
  const { api, clock } = useApp();
  const [known, setKnown] = useState<ReadonlyMap<string, Fullness>>(new Map());
  useEffect(() => {
    if (node === undefined) return undefined;
    const look = () =>
      api
        .request(`${pathOf(NODES, '', node, 'proxy')}/metrics`, { accept: 'text/plain' })
        .then(async (response) => setKnown(claimsFullness(await response.text(), namespace)))
        .catch(() => undefined);
    void look();
    return clock.interval(EVERY_MS, () => void look());
  }, [node, namespace]);
  return known;
}

export function VolumeUse({ pod }: { readonly pod: Pod }): JSX.Element | null {
  const { namespace = '' } = pod.metadata;
  const volumes = volumesOf(pod);
  const claimed = volumes.some(({ source }) => source?.kind === 'PersistentVolumeClaim');
  const fullness = useFullness(claimed ? pod.spec?.nodeName : undefined, namespace);
  if (volumes.length === 0) return null;
  return (
    <section class="card">
      <h2>Volumes</h2>
      <ul class="volumes">
        {volumes.map(({ name, text, source, paths }) => {
          const full = source?.kind === 'PersistentVolumeClaim' ? fullness.get(source.name) : undefined;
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
