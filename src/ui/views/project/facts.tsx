/** A project's certificates, and how safe its data is. */
import type { ComponentChildren, JSX } from 'preact';
import { PROJECT_FACTS_PATH, type HostCertificate, type ProjectFacts } from '../../../api/skein/project-commands.js';
import { copiesText } from '../../../api/summaries/volumes.js';
import { useApp } from '../../app.js';
import { durationText } from '../../model/time.js';
import { Ago, Dim, State } from '../../parts/small.js';
import { usePolled } from '../../parts/use-polled.js';
import { hrefTo } from '../../router.js';

function Certificate({ host, certificate }: HostCertificate): JSX.Element {
  const { clock } = useApp();
  if (!certificate) return <State tone="bad">{host} has none</State>;
  const { issuer, untilMs } = certificate;
  const isValid = untilMs > clock.nowMs();
  return (
    <>
      <State tone={isValid ? 'good' : 'bad'}>{host}</State>{' '}
      <Dim>
        {isValid ? 'valid until' : 'expired on'} {new Date(untilMs).toLocaleDateString()}, issued by {issuer}
      </Dim>
    </>
  );
}

function Safety({ namespace, of }: { readonly namespace: string; readonly of: ProjectFacts['volumes'][number] }) {
  const { nowMs } = useApp();
  const { name, state, tone, node, copies, backup } = of;
  const copied = copies?.length
    ? `copied to ${copiesText(of, (timeMs) => durationText(nowMs.value - timeMs))}`
    : copies && 'no copy';
  const isNews = tone !== 'good' && state !== 'Not copied';
  const said = [isNews && state.toLowerCase(), node && `on ${node}`, copied].filter(Boolean);
  return (
    <>
      <State tone={tone === 'good' && typeof backup !== 'object' ? 'busy' : tone}>
        <a href={hrefTo('volumes', namespace, name)}>{name}</a>
      </State>{' '}
      <Dim>
        {said.map((text) => `${text}, `)}
        {typeof backup === 'object' ? (
          <>
            backed up <Ago at={backup.time} />
          </>
        ) : backup === undefined ? (
          'backup unknown'
        ) : backup === 'none' ? (
          'no backup'
        ) : (
          'left out of backups'
        )}
      </Dim>
    </>
  );
}

/** Rows for `Facts`. A project without host names or volumes has no row for them. */
export function useProjectFacts(namespace: string, project: string): (readonly [string, ComponentChildren])[] {
  const { value, failure } = usePolled<ProjectFacts>(
    `${PROJECT_FACTS_PATH}?${new URLSearchParams({ namespace, project })}`,
  );
  if (failure) return [['Certificates and data', <Dim>unknown: {failure.message}</Dim>]];
  const { hosts = [], volumes = [] } = value ?? {};
  const certificates = hosts.map((one) => (
    <div key={one.host}>
      <Certificate {...one} />
    </div>
  ));
  const data = volumes.map((one) => (
    <div key={one.name}>
      <Safety namespace={namespace} of={one} />
    </div>
  ));
  return [
    [hosts.length > 1 ? 'Certificates' : 'Certificate', hosts.length > 0 ? certificates : undefined],
    ['Data', volumes.length > 0 ? data : undefined],
  ];
}
