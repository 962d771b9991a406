// Divides test files into jobs, each of which is one run of mocha.

/** Short files share a job up to this duration, because each job loads the source again. */
const JOB_SECONDS = 60;
/** For a file that has no record. */
const GUESS_SECONDS = 20;

/**
 * Returns jobs of one tier each, the longest first, so that all lanes end at about the same time. The files of a tier for which
 * `isTogether` holds make one job. Within a job, files keep their order.
 *
 * @param {{ tier: string, file: string, seconds?: number | undefined }[]} tests
 * @param {(file: string) => boolean} isTogether
 */
export function jobsOf(tests, isTogether) {
  const jobs = [];
  for (const { tier, file, seconds = GUESS_SECONDS } of tests) {
    const together = isTogether(file);
    let job = jobs.find(
      (one) => one.tier === tier && one.together === together && (together || one.seconds + seconds <= JOB_SECONDS),
    );
    if (!job) jobs.push((job = { tier, together, seconds: 0, files: [] }));
    job.seconds += seconds;
    job.files.push(file);
  }
  return jobs.toSorted((a, b) => b.seconds - a.seconds).map(({ tier, files }) => ({ tier, files }));
}
