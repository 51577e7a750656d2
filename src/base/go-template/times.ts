/**
 * Go time values, as `toTime` returns them. They print in the default format or with a layout such as `2006-01-02
 * 15:04`, always in UTC.
 */
import { formatTemplateValue, GoStruct, GoTemplateError, type TemplateValue } from './values.ts';

const MS_MAX = 8.64e15;
const MONTHS = ['January', 'February', 'March', 'April', 'May', 'June', 'July'].concat([
  ...['August', 'September', 'October', 'November', 'December'],
]);
const DAYS = ['Sunday', 'Monday', 'Tuesday', 'Wednesday', 'Thursday', 'Friday', 'Saturday'];
/** The parts of a layout: the reference time is Monday, 2 January 2006, 15:04:05, in a zone 7 hours behind. */
const PART =
  /January|Jan|Monday|Mon|MST|2006|01|02|03|04|05|06|15|PM|pm|Z07:00|Z0700|-07:00|-0700|-07|_2|1|2|3|4|5|([.,])(0+|9+)(?!\d)/g;

const two = (value: number): string => String(value).padStart(2, '0');

/** Converts Unix seconds to a Go time value. @throws `GoTemplateError` for a number that is out of range. */
export function goTimeFromSeconds(seconds: number): GoStruct {
  const ms = Math.round(seconds * 1000);
  if (!(Math.abs(ms) <= MS_MAX)) throw new GoTemplateError(`${formatTemplateValue(seconds)} is no time`);
  const date = new Date(ms);
  const text = `${formatted(date, '2006-01-02 15:04:05.999')} +0000 UTC`;
  const itself = (): TemplateValue => goTimeFromSeconds(seconds);
  return new GoStruct(
    {
      Format: (layout: TemplateValue) => formatted(date, formatTemplateValue(layout)),
      Unix: () => BigInt(Math.floor(ms / 1000)),
      UTC: itself,
      Local: itself,
      String: () => text,
      Year: () => BigInt(date.getUTCFullYear()),
      Day: () => BigInt(date.getUTCDate()),
      Month: () => MONTHS[date.getUTCMonth()],
      Weekday: () => DAYS[date.getUTCDay()],
      Hour: () => BigInt(date.getUTCHours()),
      Minute: () => BigInt(date.getUTCMinutes()),
      Second: () => BigInt(date.getUTCSeconds()),
    },
    text,
  );
}

function formatted(date: Date, layout: string): string {
  const year = date.getUTCFullYear();
  const month = date.getUTCMonth();
  const day = date.getUTCDate();
  const hour = date.getUTCHours();
  const minute = date.getUTCMinutes();
  const second = date.getUTCSeconds();
  const [monthName = '', dayName = ''] = [MONTHS[month], DAYS[date.getUTCDay()]];
  const parts: Record<string, string> = {
    January: monthName,
    Jan: monthName.slice(0, 3),
    Monday: dayName,
    Mon: dayName.slice(0, 3),
    MST: 'UTC',
    '2006': String(year).padStart(4, '0'),
    '06': two(year % 100),
    '01': two(month + 1),
    '1': String(month + 1),
    '02': two(day),
    _2: String(day).padStart(2),
    '2': String(day),
    '15': two(hour),
    '03': two(hour % 12 || 12),
    '3': String(hour % 12 || 12),
    '04': two(minute),
    '4': String(minute),
    '05': two(second),
    '5': String(second),
    PM: hour < 12 ? 'AM' : 'PM',
    pm: hour < 12 ? 'am' : 'pm',
    'Z07:00': 'Z',
    Z0700: 'Z',
    '-07:00': '+00:00',
    '-0700': '+0000',
    '-07': '+00',
  };
  return layout.replaceAll(PART, (part, point?: string, places = '') => {
    if (point === undefined) return parts[part] ?? part;
    const fraction = String(date.getUTCMilliseconds())
      .padStart(3, '0')
      .padEnd(places.length, '0')
      .slice(0, places.length);
    const shown = places.startsWith('9') ? fraction.replace(/0+$/, '') : fraction;
    return shown === '' ? '' : point + shown;
  });
}
