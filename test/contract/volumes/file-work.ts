/** Whether this process waits for a file: a clock that is moved by hand must stand meanwhile, or a slow disk costs somebody a Lease. */
export const waitsForFiles = () => process.getActiveResourcesInfo().some((kind) => /^FSReq|CloseReq/.test(kind));
