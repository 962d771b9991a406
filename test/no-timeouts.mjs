/** For a tier that runs on idle CPU time, where a test's duration says nothing. The tier's own timeout still applies. */
export const mochaHooks = {
  beforeEach() {
    this.currentTest.timeout(0);
  },
};
