/** Gives the second worker of a parallel run a lab of its own. */
if (process.env.MOCHA_WORKER_ID === '1') process.env.SKEIN_E2E_LAB = process.env.SKEIN_E2E_SECOND_LAB;
