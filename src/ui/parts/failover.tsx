/** The button that lets a copy take over from a lost machine, after naming the writes that it lacks. */
import type { JSX } from 'preact';
import { failoverByClaim } from '../../api/storage/failovers.js';
import { claimOf, failoverPatch, failoverText, pendingFailovers } from '../../api/storage/pending-failovers.js';
import { useApp, useObjects } from '../app.js';
import { CLAIMS, LEASES, NODES, VOLUMES } from '../kinds.js';
import { pathOf } from '../model/kinds.js';
import { withLocalTimes } from '../model/time.js';
import { useAllowed } from './use-allowed.js';

const LEASE_NAMESPACE = 'kube-system';

interface Props {
  readonly claim: { readonly namespace: string; readonly name: string };
  /** Tells a user who may not fail over why there is no button. */
  readonly explains?: boolean;
}

export function FailoverButton({ claim, explains = false }: Props): JSX.Element | null {
  const mayWriteLeases = useAllowed('patch', LEASES, LEASE_NAMESPACE);
  const mayWriteClaim = useAllowed('patch', CLAIMS, claim.namespace);
  if (mayWriteLeases) return <ByLease claim={claim} />;
  if (mayWriteLeases === undefined || mayWriteClaim === undefined) return null;
  if (mayWriteClaim) return <ByClaim claim={claim} />;
  return explains ? <span class="dim">You may not fail it over.</span> : null;
}

function ByLease({ claim }: Props): JSX.Element | null {
  const volumes = useObjects(VOLUMES, { namespace: '' });
  const leases = useObjects(LEASES, { namespace: LEASE_NAMESPACE });
  const nodes = useObjects(NODES);
  if (![volumes, leases, nodes].every(({ complete }) => complete.value)) return null;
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
  return (
    <Ask
      text={failoverText(pending)}
      path={pathOf(LEASES, LEASE_NAMESPACE, pending.record.metadata.name)}
      patch={failoverPatch(pending)}
      done={`A copy takes over ${pending.volumes.map(claimOf).join(', ')}, unless node ${pending.writer} is back first`}
    />
  );
}

/** For a project's user, who sees only the claim. The node with the copy does the rest. */
function ByClaim({ claim: { namespace, name } }: Props): JSX.Element | null {
  const claim = useObjects(CLAIMS, { namespace }).all.value.find(({ metadata }) => metadata.name === name);
  const asked = claim && failoverByClaim(claim);
  if (!asked) return null;
  return (
    <Ask
      {...asked}
      path={pathOf(CLAIMS, namespace, name)}
      done={`A copy takes over ${namespace}/${name}, unless its machine is back first`}
    />
  );
}

interface AskProps {
  readonly text: readonly string[];
  readonly path: string;
  readonly patch: object;
  readonly done: string;
}

function Ask({ text, path, patch, done }: AskProps): JSX.Element {
  const { api, dialogue } = useApp();
  const failOver = async () => {
    if (
      !(await dialogue.ask(
        'Fail over and lose writes?',
        text.map((line) => withLocalTimes(line)),
        'Fail over',
      ))
    )
      return;
    await dialogue.act(done, () =>
      api.json(path, { method: 'PATCH', type: 'application/merge-patch+json', body: patch }),
    );
  };
  return (
    <button type="button" onClick={() => void failOver()}>
      Fail over
    </button>
  );
}
