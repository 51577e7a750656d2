/** The nonce that the page's Content Security Policy requires for styles that scripts create. */
export const styleNonce = document.querySelector<HTMLMetaElement>('meta[name="style-nonce"]')?.content ?? '';
