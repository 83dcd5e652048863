/** More would only queue for the disk. */
export const DISK_WORKERS = 8;

/** Runs `work` for 0 … count − 1, a few at a time; after a failure nothing is begun, and it fails when all under way has ended. */
export async function inParallel(count: number, work: (at: number) => Promise<void>): Promise<void> {
  let next = 0;
  const failures: unknown[] = [];
  const runner = async (): Promise<void> => {
    while (next < count && failures.length === 0) {
      const at = next;
      next += 1;
      try {
        await work(at);
      } catch (thrown) {
        failures.push(thrown);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(count, DISK_WORKERS) }, runner));
  if (failures.length > 0) throw failures[0];
}
