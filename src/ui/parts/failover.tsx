/** The button that lets a copy take over from a lost machine, after naming the writes that it lacks. */
import type { JSX } from 'preact';
import { claimOf, failoverPatch, failoverText, pendingFailovers } from '../../api/storage/pending-failovers.js';
import { useApp, useObjects } from '../app.js';
import { LEASES, NODES, VOLUMES } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { withLocalTimes } from '../model/time.js';
import { useAllowed } from './use-allowed.js';

const LEASE_NAMESPACE = 'kube-system';

interface Props {
  readonly claim: { readonly namespace: string; readonly name: string };
  /** Tells a user who may not fail over who can. */
  readonly explains?: boolean;
}

export function FailoverButton({ claim, explains = false }: Props): JSX.Element | null {
  const { api, dialogue } = useApp();
  const isAllowed = useAllowed('patch', LEASES, LEASE_NAMESPACE);
  const isNeeded = isAllowed === true;
  const volumes = useObjects(VOLUMES, { namespace: '', isNeeded });
  const leases = useObjects(LEASES, { namespace: LEASE_NAMESPACE, isNeeded });
  const nodes = useObjects(NODES, { isNeeded });
  if (isAllowed === false && explains) return <span class="dim">An administrator can fail it over.</span>;
  if (!isAllowed || ![volumes, leases, nodes].every(({ complete }) => complete.value)) return null;
  const pending = pendingFailovers({
    volumes: volumes.all.value,
    leases: leases.all.value,
    nodes: nodes.all.value,
  }).find((one) =>
    one.volumes.some(
      (volume) => volume.status?.phase === 'Bound' && claimOf(volume) === `${claim.namespace}/${claim.name}`,
    ),
  );
  if (!pending || pending.isUnfenced) return null;
  const failOver = async () => {
    const text = failoverText(pending).map((line) => withLocalTimes(line));
    if (!(await dialogue.ask('Fail over and lose writes?', text, 'Fail over'))) return;
    const path = pathOf(LEASES, LEASE_NAMESPACE, pending.record.metadata.name);
    const claims = pending.volumes.map(claimOf).join(', ');
    await dialogue.act(`A copy takes over ${claims}, unless node ${pending.writer} is back first`, () =>
      api.json(path, { method: 'PATCH', type: 'application/merge-patch+json', body: failoverPatch(pending) }),
    );
  };
  return (
    <button type="button" onClick={() => void failOver()}>
      Fail over
    </button>
  );
}
