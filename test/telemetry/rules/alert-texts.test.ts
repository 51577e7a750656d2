import test from 'ava';
import { compileAlertTemplate } from '#src/telemetry/rules/alert-texts.ts';
import type { GoTemplateQuerySample } from '#src/base/go-template/go.ts';
import { GoTemplateError } from '#src/base/go-template/values.ts';
import { TEXTS } from './template-texts.ts';

const labels = { pod: 'web-1', namespace: 'shop', instance: 'n1:9100', device: 'sda' };
const show = (text: string, value = 0.123_456): string => compileAlertTemplate(text)({ labels, value });

for (const [text, want] of [
  ['plain', 'plain'],
  ['{{ $labels.namespace }}/{{ $labels.pod }} is down', 'shop/web-1 is down'],
  ['[{{$labels.nobody}}]', '[]'],
  ['{{ .Labels.pod }} {{ .Value }}', 'web-1 0.123456'],
  ['{{ $value | humanizePercentage }}', '12.35%'],
  ['{{ printf "%.2f" $value }}% of {{ printf "%s-%5d|%-4s|" "a" 42 "b" }}', '0.12% of a-   42|b   |'],
  ['{{ $value | printf "%.1f" }}', '0.1'],
  ['{{ humanize 1234567 }} {{ humanize 0.00012 }} {{ humanize1024 1048576 }}', '1.235M 120u 1Mi'],
  ['{{ humanizeDuration 93784 }} {{ humanizeDuration 61 }} {{ humanizeDuration 2.5 }}', '1d 2h 3m 4s 1m 1s 2.5s'],
  ['{{ humanizeTimestamp 1435065584.128 }}', '2015-06-23 13:19:44.128 +0000 UTC'],
  ['a{{ with $labels.cluster -}} on cluster {{ . }}{{- end }}.', 'a.'],
  ['a{{ with $labels.pod -}} on {{ . }}{{- end }}.', 'aon web-1.'],
  ['{{ if gt $value 0.5 }}much{{ else if eq $labels.pod "x" "web-1" }}some{{ else }}none{{ end }}', 'some'],
  ['{{ if and $labels.pod (not $labels.none) }}yes{{ end }}', 'yes'],
  ['{{ $x := toUpper $labels.device }}{{ $x }}', 'SDA'],
  ['{{ range $labels }}[{{ . }}]{{ end }}', '[sda][n1:9100][shop][web-1]'],
  ['{{ reReplaceAll "(.*):.*" "$1" $labels.instance }} {{ stripPort $labels.instance }}', 'n1 n1'],
  ['a {{/* a comment */}}b {{ "}}" }} {{ `"` }}', 'a b }} "'],
  ['x {{- " y" }}', 'x y'],
] as const)
  test(`the alert template ${text} expands to the expected text`, (t) => {
    t.is(show(text), want);
  });

const FREE: GoTemplateQuerySample[] = [
  { labels: { __name__: 'free', disk: 'b' }, value: 2048 },
  { labels: { __name__: 'free', disk: 'a' }, value: 1.5 },
];

test('alert templates expand to the same texts as in Prometheus', (t) => {
  for (const [text, want] of TEXTS) {
    const own = compileAlertTemplate(text)({
      labels,
      value: 0.123_456,
      externalLabels: { cluster: 'shop' },
      externalUrl: 'http://testhost:9090/path/prefix',
      query: (asked) =>
        asked === 'nothing'
          ? []
          : FREE.filter(({ labels: { disk } }) => !/'\w'/.test(asked) || asked.includes(`'${disk}'`)),
    });
    t.is(own, want, text);
  }
});

for (const text of [
  '{{ $labels.pod',
  '{{ if 1 }}',
  '{{ end }}',
  '{{ nobody 1 }}',
  '{{ ( }}',
  '{{ "a" | }}',
  '{{ template "x" }}',
  '{{ $x }}',
  '{{ humanize "x" }}',
  '{{ .Foo }}',
  '{{ query "nothing" | first }}',
  '{{ define "a" }}{{ $labels.pod }}{{ end }}',
  '{{ define "a" }}{{ template "a" }}{{ end }}{{ template "a" }}',
  '{{ range 99999 }}{{ range 99999 }}{{ end }}{{ end }}',
  '{{ break }}',
  '{{ $a := 1 2 }}',
])
  test(`the alert template ${text} is rejected with GoTemplateError`, (t) => {
    t.throws(() => show(text), { instanceOf: GoTemplateError });
  });
