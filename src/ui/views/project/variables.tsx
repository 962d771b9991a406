/** A project's variables. A name does not tell whether its value is a secret, so every value is hidden at first. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { PROJECT_LABEL } from '../../../api/skein/compose-labels.js';
import type { Application } from '../../../api/summaries/applications.js';
import { compareText } from '../../../base/text-order.js';
import { useObjects } from '../../app.js';
import { SECRETS } from '../../kinds.js';
import { variablesOf, type Variable } from '../../model/variables.js';
import { Failure } from '../../parts/failure.js';
import { Dim } from '../../parts/small.js';
import { useWorkloads } from '../../workloads.js';

export function ProjectVariables({ of: { namespace, project } }: { readonly of: Application }): JSX.Element {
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
              <Row key={one.name} {...one} />
            ))}
          </ul>
        </section>
      ))}
      <p class="quiet">To change a variable, edit the project's files and deploy them again.</p>
    </>
  );
}

function Row({ name, value }: Variable): JSX.Element {
  const [isShown, setShown] = useState(false);
  const verb = isShown ? 'Hide' : 'Show';
  return (
    <li>
      <code>{name}</code>
      {isShown && value ? <pre>{value}</pre> : <Dim>{isShown ? 'empty' : '••••••••'}</Dim>}
      <button type="button" aria-label={`${verb} ${name}`} onClick={() => setShown(!isShown)}>
        {verb}
      </button>
    </li>
  );
}
