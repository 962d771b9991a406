// Preloaded into an agent with `node --import`. Makes a component fail on objects annotated `test.skein.dev/fault: COMPONENT:FAULT`.
const ANNOTATION = 'test.skein.dev/fault';

const hoard = [];
const allocate = () => hoard.push(Array.from({ length: 100_000 }, () => ({})));

const FAULTS = {
  throw() {
    throw new Error('injected fault');
  },
  loop() {
    for (;;);
  },
  allocate() {
    for (;;) allocate();
  },
  regexp: () => void /^(a+)+$/.test(`${'a'.repeat(80)}b`),
  buffers() {
    for (;;) hoard.push(Buffer.alloc(2 ** 22, 1));
  },
  async 'await-loop'() {
    for (;;) await Promise.resolve();
  },
  // Lets the event loop turn, so the agent stays responsive until the heap is full.
  async leak() {
    for (;;) {
      allocate();
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
  },
  uncaught() {
    setTimeout(() => FAULTS.throw(), 0);
    void Promise.reject(new Error('injected fault'));
  },
};

globalThis[Symbol.for('skein.test.faultInjector')] = ({ component, subject }, isAsync) => {
  const [target, fault] = subject?.object.metadata.annotations?.[ANNOTATION]?.split(':') ?? [];
  if (target !== component) return undefined;
  if (!isAsync) return FAULTS[fault]();
  // Real faults mostly come after some I/O.
  return new Promise((resolve) => setTimeout(resolve, 5)).then(FAULTS[fault]);
};
