/** For runs in which a test's duration says nothing: the simulation on idle CPU time, and long fuzzing. */
export const mochaHooks = {
  beforeEach() {
    this.currentTest.timeout(0);
  },
};
