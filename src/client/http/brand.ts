/**
 * Makes `instanceof` recognize the instances of every copy of a class. Each entry point of the package is a separate
 * bundle, but users import the error classes only from the main one.
 */
export function brand(type: { readonly prototype: object }, name: string): void {
  const mark = Symbol.for(`sentinel.${name}`);
  Object.defineProperty(type.prototype, mark, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: { readonly prototype: object }, value: object): boolean {
      // Subclasses inherit this method, and must not match other instances of the base class.
      return this === type ? mark in Object(value) : Object.prototype.isPrototypeOf.call(this.prototype, value);
    },
  });
}
