// The texts of `scenes.js` in German. A step is its text, and its button if it has one.

export const GERMAN = {
  election: {
    title: 'Eine Wahl',
    broken: 'Was wäre, wenn ein Mitglied für jeden Kandidaten stimmte, der fragt?',
    steps: [
      ['Fünf Mitglieder starten, und keines führt. Jedes wartet ein Election-Timeout von zufälliger Länge ab. Wessen Timeout zuerst endet, bittet die anderen um ihre Stimmen.'],
      ['Eine Mehrheit hat ein Mitglied zum Leader gewählt. Was Clients schreiben, wird zu Einträgen in seinem Log, und es schickt sie den anderen. Seine Heartbeats halten sie davon ab, selbst zu kandidieren.', 'Den Leader stoppen'],
      ['Es kommen keine Heartbeats mehr. Nach seinem Timeout fragt ein Mitglied per Pre-Vote, ob es gewinnen könnte, und bittet dann um Stimmen im nächsten Term. Mitglieder stimmen nur für ein Log, das so vollständig ist wie ihr eigenes.'],
      ['Ein anderes Mitglied führt, in einem höheren Term, und kein Commit ist verloren. Fünf Mitglieder können auf zwei verzichten. Jetzt mach es kaputt: Nimm drei weg.', 'Zwei weitere stoppen'],
      ['Der Leader sendet weiter, aber nur ein Mitglied antwortet. Zwei von fünf sind keine Mehrheit, also gibt es keinen Commit.'],
      ['Der Leader ist zurückgetreten, und Clients bekommen keine Antwort. Wähle ein gestopptes Mitglied und starte es: Drei können wieder einen Leader wählen.'],
    ],
  },
  partition: {
    title: 'Eine Partition',
    broken: 'Was wäre, wenn die Hälfte der Mitglieder als Mehrheit zählte?',
    steps: [
      ['Fünf Mitglieder starten und wählen einen Leader.'],
      ['Gleich zerfällt das Netz in zwei Teile: der Leader und ein Follower auf der einen Seite, drei Follower auf der anderen.', 'Das Netz trennen'],
      ['Der alte Leader nimmt noch Schreibzugriffe an, aber zwei von fünf sind keine Mehrheit für einen Commit. Nach einem Election-Timeout tritt er zurück. Die anderen drei wählen einen Leader.'],
      ['Die drei bedienen ihre Clients, die zwei nicht. Sieh dir die Logs an: Die zwei haben Einträge ohne Commit, wo die drei Einträge eines höheren Terms haben.', 'Das Netz reparieren'],
      ['Die zwei erfahren vom höheren Term und folgen. Der neue Leader ersetzt die Einträge, die nur diese zwei hatten.'],
      ['Alle Logs sind wieder gleich. Jetzt mach es kaputt: Trenne das Netz so, dass keine Seite eine Mehrheit hat.', 'In drei Teile trennen'],
      ['Ein Mitglied, zwei und zwei. Jede Seite sucht eine Mehrheit.'],
      ['Keine Seite führt, und keine schreibt. Das ist der Preis der Konsistenz: Nie nehmen zwei Seiten Änderungen an, die einander widersprechen.'],
    ],
  },
  read: {
    title: 'Lesen ohne Nachricht',
    broken: 'Was wäre, wenn ein Schreibzugriff nicht auf die Mitglieder wartete, die lesen dürfen?',
    steps: [
      ['Sonst fragt ein Follower den Leader, bevor er einen Lesezugriff beantwortet, denn seine Kopie könnte alt sein. Diese drei nehmen stattdessen einen Roster-Lease: Sie versprechen einander für einige Sekunden, dass es keinen Commit gibt, bevor jedes den Eintrag hat.'],
      ['Ein grüner Ring ist ein Lease. Damit antwortet ein Mitglied aus seiner eigenen Kopie und ist nie veraltet. Probier es aus.', 'Bei einem Follower lesen'],
      ['Das Lesen brauchte wenige Millisekunden und keine Nachricht. Dafür zahlen Schreibzugriffe: Ihr Commit wartet auf jedes Mitglied mit einem Lease.', 'Einen Follower abtrennen und schreiben'],
      ['Der Put wartet, obwohl eine Mehrheit ihn hat: Das abgetrennte Mitglied könnte noch den alten Wert liefern. Erst wenn sein Lease abgelaufen ist, folgt der Commit.'],
      ['Dieser Put brauchte Sekunden, und kein gelesener Wert war je veraltet. Spätere sind wieder schnell, weil der Roster dieses Mitglied nun auslässt.', 'Das Netz reparieren'],
      ['Das Mitglied holt auf und bekommt seinen Lease zurück.'],
      ['Leases verlassen sich darauf, dass Uhren fast gleich schnell gehen. Jetzt mach es kaputt: Trenne den Follower wieder ab und stelle die beiden anderen Uhren vor.', 'Die Uhren vorstellen'],
      ['Die zwei halten ihre Versprechen für abgelaufen, während sich das dritte Mitglied noch darauf verlässt. Es könnte nun einen alten Wert liefern. Die Prüfungen des Simulators sehen das und beenden den Lauf.'],
    ],
  },
  split: {
    title: 'Ein Shard teilt sich',
    broken: 'Was wäre, wenn ein Shard weiter Schlüssel schriebe, die er abgegeben hat?',
    steps: [
      ['Alle Schlüssel liegen in einem Shard: einer Raft-Gruppe mit einer Replik auf jedem Mitglied. Eine weitere Gruppe, die Meta-Gruppe, speichert, welcher Shard welche Schlüssel hat. Clients lesen und schreiben ständig.'],
      ['Ein Leader ordnet alle Schreibzugriffe. Mehr Shards haben mehr Leader und teilen sich die Arbeit.', 'Drei Shards verlangen'],
      ['Zuerst entsteht eine neue Gruppe, der Sequencer: Er nummeriert die Schreibzugriffe aller Shards in einer Reihenfolge. Dann teilt ein einziger Log-Eintrag einen Shard an einem Schlüssel. Nichts wird kopiert, und die Clients arbeiten weiter.'],
      ['Drei Shards, jeder mit eigenem Log und eigenem Leader. Jetzt mach es kaputt: Stoppe ein Mitglied, das einen Shard führt.', 'Einen Leader stoppen'],
      ['Jede Gruppe, die dieses Mitglied geführt hat, hält ihre eigene Wahl ab.'],
      ['Alle Shards haben wieder Leader. Starte das Mitglied und verlange einen einzigen Shard: Die Shards verschmelzen, während die Clients weiterarbeiten.'],
    ],
  },
  disk: {
    title: 'Eine verlorene Platte',
    broken: 'Was wäre, wenn ein Mitglied mit leerer Platte unter seiner alten ID zurückkäme?',
    steps: [
      ['Drei Mitglieder, jedes mit einem Log auf der eigenen Platte. Ein Schreibzugriff gilt, sobald eine Mehrheit ihn auf der Platte hat.'],
      ['Gleich geht eine Platte verloren, mit allem darauf: dem Log und der Stimme des Mitglieds.', 'Einem Follower die Platte nehmen'],
      ['Die Maschine kommt leer zurück, als neues Mitglied mit neuer ID: Das alte hatte abgestimmt und Einträge bestätigt und kann dafür nicht mehr einstehen. Das neue ist Learner, bis es alle Daten hat. Erst dann stimmt es mit.'],
      ['Wieder drei ganze Kopien. Jetzt mach es kaputt: Verliere noch eine Platte und stoppe ein zweites Mitglied, bevor das erste ersetzt ist.', 'Platte und Mitglied verlieren'],
      ['Das leere Mitglied hat keine Stimme, also ist der Leader allein.'],
      ['Ohne Mehrheit kann der Cluster nicht einmal das neue Mitglied aufnehmen. Keine Daten sind verloren: Starte das gestoppte Mitglied, und die Reparatur geht weiter.'],
    ],
  },
  transaction: {
    title: 'Ein Koordinator stirbt',
    broken: 'Was wäre, wenn Lesezugriffe die Sperren missachteten?',
    steps: [
      ['Die Schlüssel werden auf drei Shards verteilt, jeder mit eigenem Leader.'],
      ['Eine Transaktion darf in mehrere Shards schreiben. Das Mitglied, das der Client gefragt hat, koordiniert sie: Es bereitet sie auf jedem Shard vor, was ihre Schlüssel sperrt, und entscheidet dann einmal für alle.'],
      ['Die Zeit steht still. Eine Transaktion ist vorbereitet und nicht entschieden: Rote Rahmen zeigen ihre Sperren, ein roter Ring ihren Koordinator. Wer ihre Schlüssel liest, wartet.', 'Ihren Koordinator stoppen'],
      ['Die Sperren bleiben, bis ein anderes Mitglied sie findet. Es fragt den Shard, der die Entscheidung aufbewahrt. Gibt es keine, vermerkt dieser Shard den Abbruch, und dann ist kein anderer Ausgang mehr möglich.'],
      ['Die Sperren sind fort, und die Transaktion gilt auf allen ihren Shards oder auf keinem. Jetzt mach es kaputt: Stoppe ein zweites Mitglied.', 'Ein zweites Mitglied stoppen'],
      ['Eines von drei Mitgliedern ist übrig.'],
      ['Kein Shard hat eine Mehrheit, also wird keine Transaktion entschieden, und keine gilt nur halb. Starte wieder ein Mitglied, und der Cluster vollendet oder verwirft, was begonnen war.'],
    ],
  },
  free: {
    title: 'Freies Spiel',
    steps: [
      ['Wähle ein Mitglied, um es zu stoppen, abzutrennen, ihm die Platte zu nehmen oder dort zu lesen und zu schreiben. Ziehe den Regler, um in der Zeit zurückzugehen und etwas anderes zu versuchen.'],
    ],
  },
};
