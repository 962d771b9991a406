/** The versions that `skein up` has recorded for a rollback. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { VersionSummary } from '../../../api/skein/project-commands.js';
import type { Application } from '../../../api/summaries/applications.js';
import { useApp } from '../../app.js';
import { askCommand } from '../../net/project-commands.js';
import { Failure } from '../../parts/failure.js';
import { Ago, Dim, Facts, LocalTime, State } from '../../parts/small.js';
import type { Polled } from '../../parts/use-polled.js';

const shortened = (image: string) => image.replace(/(@sha256:\w{12})\w{52}$/, '$1');

export function ProjectVersions({ of: { namespace, name } }: { readonly of: Application }): JSX.Element {
  const { api } = useApp();
  const [{ value: versions, failure }, setAnswer] = useState<Polled<readonly VersionSummary[]>>({});
  useEffect(() => {
    askCommand(api, { namespace, project: name, command: 'versions' }).then(
      (messages) => setAnswer({ value: messages.flatMap((one) => (one.type === 'versions' ? one.versions : [])) }),
      (error: Error) => setAnswer({ failure: error }),
    );
  }, [namespace, name]);
  if (failure) return <Failure failure={failure} />;
  if (!versions?.length) return <div class="empty">{versions ? 'No version is recorded yet.' : 'Loading …'}</div>;
  return (
    <>
      <ol aria-label="Versions">
        {versions.map(({ time, isDeployed, services }, at) => (
          <li key={at} class="card report">
            <div class="bar">
              <h2>
                <LocalTime at={time} />
              </h2>
              <Dim>
                <Ago at={time} />
              </Dim>
              {isDeployed ? <State tone="good">deployed</State> : undefined}
            </div>
            <Facts of={services.map((one) => [one.name, one.images.map(shortened).join(', ')])} />
          </li>
        ))}
      </ol>
      <p class="quiet">The last two successful deployments are kept. A rollback shows its changes before it begins.</p>
    </>
  );
}
