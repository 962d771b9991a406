/** Who is told of problems, and what they have been told. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import {
  ALERTS_PATH,
  type AlertsStatus,
  type FiringAlert,
  type ReceiverStatus,
  type TestResult,
} from '../../api/alerts/objects.js';
import { useApp } from '../app.js';
import { Failure } from '../parts/failure.js';
import { Ago, Dim, State } from '../parts/small.js';
import { Table, type Column } from '../parts/table.js';
import { usePolled } from '../parts/use-polled.js';
import { placeOf } from '../places.js';

const Alert = ({ about, title, severity, sinceMs }: FiringAlert): JSX.Element => (
  <li class="card alert">
    <a href={placeOf(about) ?? '#/'}>{title}</a>
    <State tone={severity === 'critical' ? 'bad' : 'busy'}>{severity}</State>
    <Dim>
      began <Ago at={new Date(sinceMs).toJSON()} />
    </Dim>
  </li>
);

const RECEIVER_COLUMNS: readonly Column<ReceiverStatus & { readonly test: ReceiverStatus | undefined }>[] = [
  { title: 'Receiver', width: 'minmax(8rem, 1fr)', cell: ({ name }) => name, by: ({ name }) => name },
  { title: 'Type', width: '7rem', small: 'side', cell: ({ type = '-' }) => type },
  {
    title: 'State',
    width: 'minmax(12rem, 4fr)',
    cell: ({ test, failure = test?.failure }) => {
      if (failure) return <State tone="bad">fails: {failure}</State>;
      return test ? <State tone="good">accepted the test</State> : <State tone="idle">no known failure</State>;
    },
  },
];

export function Alerts(): JSX.Element {
  const { api, dialogue } = useApp();
  const { value: status, failure } = usePolled<AlertsStatus>(ALERTS_PATH);
  const [tested, setTested] = useState<readonly ReceiverStatus[]>([]);
  const test = () =>
    dialogue.act('The test has ended', async () => {
      const { receivers } = await api.json<TestResult>(`${ALERTS_PATH}/test`, { method: 'POST' });
      setTested(receivers);
    });
  return (
    <>
      <header class="page">
        <h1>Alerts</h1>
        {status?.receivers.length ? (
          <button type="button" class="end" onClick={() => void test()}>
            Send a test
          </button>
        ) : undefined}
      </header>
      {status ? (
        <Shown {...status} tested={tested} />
      ) : failure ? (
        <Failure failure={failure} />
      ) : (
        <div class="empty">Loading …</div>
      )}
    </>
  );
}

function Shown({
  receivers,
  firing,
  tested,
}: AlertsStatus & { readonly tested: readonly ReceiverStatus[] }): JSX.Element {
  if (receivers.length === 0)
    return (
      <p class="empty">
        Nobody is told of <a href="#/">problems</a>. Add a receiver with <code>skein alerts add</code>.
      </p>
    );
  const none = (
    <p>
      No alert is firing. A <a href="#/">problem</a> becomes one when it lasts.
    </p>
  );
  return (
    <>
      {firing.length === 0 ? (
        <div class="empty">{none}</div>
      ) : (
        <ul aria-label="Alerts">
          {firing.map((one) => (
            <Alert key={one.title + one.sinceMs} {...one} />
          ))}
        </ul>
      )}
      <h2 class="section">Receivers</h2>
      <Table
        label="Receivers"
        items={receivers.map((one) => ({ ...one, test: tested.find(({ name }) => name === one.name) }))}
        columns={RECEIVER_COLUMNS}
        keyOf={({ name }) => name}
        empty=""
      />
    </>
  );
}
