/** A problem of an Ingress, as its Event, a warning at `kubectl apply` and `kontiki why` report it. */

export interface IngressAnnotationProblem {
  /**
   * The kind of problem. `UnsupportedAnnotation` means that the annotation has no effect and the rest of the Ingress
   * works as written.
   */
  reason:
    | 'NoBackend'
    | 'NoProtection'
    | 'BadAnnotation'
    | 'UnsupportedAnnotation'
    | 'NoCertificate'
    | 'BadCertificate'
    | 'CertificateFailed'
    | 'Overlap'
    | 'NoIngressClass'
    | 'PublicClass';
  message: string;
  /** For `kontiki why`, if the usual remedy for its reason does not fit. */
  remedy?: string;
  /** For another controller's protection: the annotation that asks for it, and what replaces it here. */
  foreign?: { what: string; replacement: string };
}
