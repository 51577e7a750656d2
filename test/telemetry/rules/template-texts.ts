/**
 * Alert templates with the results of Prometheus 2.42, whose rules were evaluated with the same labels, values and
 * series.
 */

export const TEXTS: readonly (readonly [text: string, want: string])[] = [
  [
    '{{ $value }} {{ 1234567.0 }} {{ 0.00001234 }} {{ 1e21 }} {{ 100000.0 }} {{ 1000000.0 }} {{ 12 }} {{ -0.5 }} {{ 123456.789 }}',
    '0.123456 1.234567e+06 1.234e-05 1e+21 100000 1e+06 12 -0.5 123456.789',
  ],
  [
    '{{ humanize 1234567.0 }} {{ humanize 0.00012 }} {{ humanize1024 1048576.0 }} {{ humanize1024 0.5 }} {{ humanize 1e30 }} {{ humanize 999.99 }}',
    '1.235M 120u 1Mi 0.5 1e+06Y 1000',
  ],
  [
    '{{ humanizePercentage 0.1234567 }} {{ humanizePercentage 12345.67 }} {{ "0.5" | humanizePercentage }}',
    '12.35% 1.235e+06% 50%',
  ],
  [
    '{{ humanizeDuration 93784.0 }} {{ humanizeDuration 0.0123 }} {{ humanizeDuration -61.0 }} {{ humanizeDuration 12.3456 }}',
    '1d 2h 3m 4s 12.3ms -1m 1s 12.35s',
  ],
  [
    '{{ humanizeTimestamp 1435065584.128 }} {{ humanizeTimestamp 1435065584.0 }}',
    '2015-06-23 13:19:44.128 +0000 UTC 2015-06-23 13:19:44 +0000 UTC',
  ],
  [
    '{{ toTime 1435065584.0 }} {{ (toTime 1435065584.5).Format "Mon Jan _2 15:04:05.000 2006 MST" }} {{ (toTime 1435065584.5).Year }}',
    '2015-06-23 13:19:44 +0000 UTC Tue Jun 23 13:19:44.500 2015 UTC 2015',
  ],
  ['{{ range $labels }}[{{ . }}]{{ end }}', '[sda][n1:9100][shop][web-1]'],
  [
    '{{ range $name, $text := $labels }}{{ $name }}={{ $text }},{{ end }}',
    'device=sda,instance=n1:9100,namespace=shop,pod=web-1,',
  ],
  [
    '{{ range $name, $text := $labels }}{{ if eq $name "instance" }}{{ continue }}{{ end }}{{ if eq $name "pod" }}{{ break }}{{ end }}{{ $name }},{{ end }}',
    'device,namespace,',
  ],
  ['{{ define "x" }}{{ .arg0 }}-{{ .arg1 }}{{ end }}{{ template "x" (args 1 "2") }}', '1-2'],
  [String.raw`{{ query "free{disk='b'}" | first | label "disk" }}`, 'b'],
  ['{{ range query "free" | sortByLabel "disk" }}{{ .Labels.disk }}:{{ .Value }} {{ end }}', 'a:1.5 b:2048 '],
  [
    '{{ range query "free" | sortByLabel "disk" }}{{ . | label "disk" }}={{ . | value | humanize }} {{ else }}none{{ end }}',
    'a=1.5 b=2.048k ',
  ],
  ['{{ range query "nothing" }}x{{ else }}none{{ end }}', 'none'],
  [String.raw`{{ with query "free{disk='a'}" }}{{ . | first | value | printf "%.2f" }}{{ end }}`, '1.50'],
  [String.raw`{{ with printf "free{disk='%s'}" "b" | query }}{{ . | first | value }}{{ end }}`, '2048'],
  ['{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ end }}{{ $x }}', '2'],
  ['{{ $x := 1 }}{{ if true }}{{ $x := 2 }}{{ end }}{{ $x }}', '1'],
  [
    '{{ if and $labels.pod (eq $labels.namespace "shop") }}yes{{ end }}{{ if or "" "b" }}{{ or "" "b" }}{{ end }}',
    'yesb',
  ],
  ['{{ if not $labels.none }}no{{ else }}yes{{ end }}', 'no'],
  ['{{ printf "%d|%5d|%-5d|%05d|%+d|%x" 42 42 42 42 42 255 }}', '42|   42|42   |00042|+42|ff'],
  [
    '{{ printf "%.2f|%8.3f|%-8.1f|%08.2f|%+.1f|%e|%g|%v" 3.14159 3.14159 3.14159 3.14159 3.14159 31415.9 31415.9 31415926.5 }}',
    '3.14|   3.142|3.1     |00003.14|+3.1|3.141590e+04|31415.9|3.14159265e+07',
  ],
  [
    String.raw`{{ printf "%s|%q|%10s|%-10s|%.2s|%v|%t" "ab" "a\"b" "ab" "ab" "abc" "x" true }}`,
    String.raw`ab|"a\"b"|        ab|ab        |ab|x|true`,
  ],
  [
    '{{ printf "%d" $value }} {{ printf "%f" 1 }} {{ printf "%s" 1.5 }} {{ printf "%d" }} {{ printf "a" 1 }}',
    '%!d(float64=0.123456) %!f(int=1) %!s(float64=1.5) %!d(MISSING) a%!(EXTRA int=1)',
  ],
  [
    '{{ stripPort "foo.example.com:12345" }} {{ stripPort "[2001:db8::1]:12345" }} {{ stripPort "192.0.2.1" }} {{ stripPort "a::1" }} {{ stripPort "[2001:db8::1]::1" }}',
    'foo.example.com 2001:db8::1 192.0.2.1 a::1 [2001:db8::1]::1',
  ],
  [
    '{{ stripDomain "foo.example.com:12345" }} {{ stripDomain "192.0.2.1:80" }} {{ stripDomain "foo.example.com" }} {{ stripDomain "[2001:db8::1]:80" }} {{ stripDomain "foo" }}',
    'foo:12345 192.0.2.1:80 foo [2001:db8::1]:80 foo',
  ],
  [
    '{{ reReplaceAll "(a+)b" "x${1}y$1" "aabab" }} {{ reReplaceAll "^" "x" "ab" }} {{ match "a+$" "baa" }} {{ match "^c" "baa" }}',
    'xaayaaxaya xab true false',
  ],
  ['{{ title "aa bb-cc d.e" }} {{ toUpper "aé" }} {{ toLower "AÉ" }}', 'Aa Bb-Cc D.E AÉ aé'],
  ['{{ parseDuration "1h2m10ms" | printf "%0.2f" }} {{ parseDuration "1d" }}', '3720.01 86400'],
  [
    '{{ graphLink "sum(up) by (job)" }} {{ tableLink "a*b + c/d" }}',
    '/graph?g0.expr=sum%28up%29+by+%28job%29&g0.tab=0 /graph?g0.expr=a%2Ab+%2B+c%2Fd&g0.tab=1',
  ],
  [
    '{{ externalURL }} {{ pathPrefix }} {{ $externalURL }} {{ .ExternalURL }}',
    'http://testhost:9090/path/prefix /path/prefix http://testhost:9090/path/prefix http://testhost:9090/path/prefix',
  ],
  ['{{ $externalLabels.cluster }} {{ .ExternalLabels.cluster }} {{ .ExternalLabels.none }}|', 'shop shop |'],
  [
    '{{ len $labels }} {{ len "äb" }} {{ index $labels "pod" }} {{ index $labels "none" }}|{{ slice "abcdef" 1 3 }}',
    '4 3 web-1 |bc',
  ],
  [
    '{{ print 1 2 "a" "b" 3 }} {{ print "a" 1 }} {{ println "a" 1 }}|{{ urlquery "a b&c*" }} {{ html "<a>" }}',
    '1 2ab3 a1 a 1\n|a+b%26c%2A &lt;a&gt;',
  ],
  ['a  {{- " b " -}}  c {{/* note */}} d {{- /* note */ -}} e', 'a b c  de'],
  ['{{ "a\\tb\\u00e4" }} {{ `a\\tb` }} {{ \'a\' }} {{ 0x10 }} {{ 1_000 }}', String.raw`a	bä a\tb 97 16 1000`],
  ['{{ .Labels }} {{ .Value }}', 'map[device:sda instance:n1:9100 namespace:shop pod:web-1] 0.123456'],
  [
    '{{ if gt $value 0.1 }}>{{ end }}{{ if lt 1 2 }}<{{ end }}{{ if ge "b" "a" }}>={{ end }}{{ if eq "a" "b" "a" }}={{ end }}{{ if ne 1 2 }}!{{ end }}',
    '><>==!',
  ],
  [
    '{{ range $i, $x := query "free" | sortByLabel "disk" }}{{ if $i }}, {{ end }}{{ $x.Labels.disk }} {{ $x.Value | humanize1024 }}B{{ end }}',
    'a 1.5B, b 2kiB',
  ],
  ['{{ block "b" $labels }}{{ .pod }}{{ end }}', 'web-1'],
  [String.raw`{{ strvalue (query "free{disk='a'}" | first) }}|{{ safeHtml "<b>" }}`, '|<b>'],
  ['{{ $labels.namespace }}/{{ $labels.pod }} {{ $labels.__name__ }}|', 'shop/web-1 |'],
  [String.raw`{{ (query "free{disk='a'}" | first).Labels.disk }}`, 'a'],
  ['{{ define "z" }}{{ $ }}{{ end }}{{ template "z" }}|{{ template "z" "q" }}', '<no value>|q'],
  ['{{ printf "%v %v" true nil }}', 'true <nil>'],
  ['{{ printf "%6.2f%%" (10.0) }} {{ printf "%*d" 5 42 }} {{ printf "%[1]s" "a" }}', ' 10.00%    42 a'],
];
