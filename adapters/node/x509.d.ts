/**
 * Declarations for the parts of this library that are used. Its own declarations require the browser's key types, which
 * differ slightly from Node's.
 */
declare module "@peculiar/x509" {
  type Key = import("node:crypto").webcrypto.CryptoKey;
  type Algorithm = { readonly name: string; readonly namedCurve: string; readonly hash: string };

  interface Contents {
    readonly notBefore: Date;
    readonly notAfter: Date;
    readonly signingAlgorithm: Algorithm;
    readonly extensions: readonly Extension[];
  }

  interface X509Certificate {
    readonly subject: string;
    toString(format: "pem"): string;
  }

  class Extension {}
  class BasicConstraintsExtension extends Extension {
    constructor(isAuthority: boolean, pathLength: number | undefined, isCritical: boolean);
  }
  class KeyUsagesExtension extends Extension {
    constructor(usages: number, isCritical: boolean);
  }
  class SubjectAlternativeNameExtension extends Extension {
    constructor(names: readonly { readonly type: "dns"; readonly value: string }[]);
  }
  const KeyUsageFlags: { readonly keyCertSign: number };

  const X509CertificateGenerator: {
    createSelfSigned(
      contents: Contents & {
        readonly name: string;
        readonly keys: { readonly publicKey: Key; readonly privateKey: Key };
      },
    ): Promise<X509Certificate>;
    create(
      contents: Contents & {
        readonly subject: string;
        readonly issuer: string;
        readonly publicKey: Key;
        readonly signingKey: Key;
      },
    ): Promise<X509Certificate>;
  };
  const PemConverter: { encode(bytes: ArrayBuffer, label: string): string };
}
