/** A project's variables. */
import type { JSX } from 'preact';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import type { GitReport } from '../../../api/skein/git-sources.js';
import type { Application } from '../../../api/summaries/applications.js';
import { compareText } from '../../../base/text-order.js';
import { useObjects } from '../../app.js';
import { SECRETS } from '../../kinds.js';
import { variablesOf } from '../../model/variables.js';
import { Failure } from '../../parts/failure.js';
import { useWorkloads } from '../../workloads.js';
import { GitVariables } from './git-variables.js';
import { VariableRow } from './variable-row.js';

interface Props {
  readonly of: Application;
  readonly git: GitReport | undefined;
}

export const ProjectVariables = (props: Props): JSX.Element => (
  <>
    {props.git ? <GitVariables of={props.git} /> : undefined}
    <Deployed {...props} />
  </>
);

function Deployed({ of: { namespace, project }, git }: Props): JSX.Element {
  const query = new URLSearchParams({ labelSelector: `${PROJECT_LABEL}=${project}` }).toString();
  const { all, complete, failure } = useObjects(SECRETS, { namespace, query });
  const workloads = useWorkloads(namespace).objects.filter((one) => one.metadata.labels?.[PROJECT_LABEL] === project);
  if (failure.value) return <Failure failure={failure.value} />;
  const services = [...variablesOf(workloads, all.value)].sort(([a], [b]) => compareText(a, b));
  if (services.length === 0) return <div class="empty">{complete.value ? 'It sets no variables.' : 'Loading …'}</div>;
  return (
    <>
      {services.map(([service, variables]) => (
        <section key={service} class="card report">
          <h2>{service}</h2>
          <ul class="rows">
            {variables.map((one) => (
              <VariableRow key={one.name} {...one} />
            ))}
          </ul>
        </section>
      ))}
      {git ? undefined : <p class="quiet">To change a variable, edit the project's files and deploy them again.</p>}
    </>
  );
}
