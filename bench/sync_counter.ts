import type { Disk, DiskFile } from "../src/platform/disk.ts";

/** Wraps a disk and counts file syncs. */
export class SyncCounter {
  count = 0;
  readonly disk: Disk;

  constructor(disk: Disk) {
    this.disk = delegate(disk, {
      open: async (path, mode) => {
        const file = await disk.open(path, mode);
        return delegate<DiskFile>(file, {
          sync: () => {
            this.count += 1;
            return file.sync();
          },
        });
      },
    });
  }
}

/**
 * Returns a proxy that overrides members of `target`. Methods are bound to `target` because they access its private
 * fields.
 */
function delegate<Target extends object>(target: Target, overrides: Partial<Target>): Target {
  return new Proxy(target, {
    get: (_, name) => {
      const value: unknown = Reflect.get(Object.hasOwn(overrides, name) ? overrides : target, name);
      return typeof value === "function" ? value.bind(target) : value;
    },
  });
}
